//! Seeded properties of the parser and of the mapping to records.

use bytes::{Bytes, BytesMut};
use fastrand::Rng;
use kvfleet_api::record::Kind;

use crate::escape::{DATABASES, record_key, record_prefix, redis_key};
use crate::reply::{Protocol, Reply};
use crate::request::{self, Parser};
use crate::tree::Item;
use crate::value::Value;
use crate::{glob, number};

fn seeds() -> impl Iterator<Item = (u64, Rng)> {
    (0..2000).map(|seed| (seed, Rng::with_seed(seed)))
}

/// Mixes text, framing, broken UTF-8, and characters that the escaping uses.
fn binary(rng: &mut Rng) -> Bytes {
    let text = "a|é|\0|\r\n|\"|\\|\u{f700}|\u{f701}|\u{f710}|\u{f7ff}|😀"
        .split('|')
        .map(str::as_bytes);
    let parts: Vec<_> = text.chain(b"\xef\x9c\x81\xff".chunks(1)).collect();
    (0..rng.usize(..5)).flat_map(|_| parts[rng.usize(..parts.len())]).copied().collect()
}

fn parse(input: &[u8], chunk_bytes: usize, max_bytes: usize) -> Result<Vec<Vec<Bytes>>, String> {
    let mut parser = Parser::default();
    let mut buffer = BytesMut::new();
    let mut commands = Vec::new();
    for chunk in input.chunks(chunk_bytes) {
        buffer.extend_from_slice(chunk);
        while let Some(command) = parser.next(&mut buffer, max_bytes)? {
            commands.push(command);
        }
    }
    Ok(commands)
}

#[test]
fn parser_gives_the_same_result_for_any_split() {
    for (seed, mut rng) in seeds() {
        let command = vec![binary(&mut rng), Bytes::new(), binary(&mut rng)];
        let mut input = b"\r\n*0\r\n*-1\r\n".to_vec();
        request::encode(&command, &mut input);
        input.extend(b" SET k\"\\x41\\n \"  'it\\'s\\n'\n");
        let inline = ["SET", "kA\n ", "it's\\n"].map(Bytes::from).to_vec();
        assert_eq!(parse(&input, rng.usize(1..40), 200), Ok(vec![command, inline]), "seed {seed}");
        *rng.choice(&mut input).unwrap() = *rng.choice(b"*$9-\r\n\"").unwrap();
        assert_eq!(parse(&input, rng.usize(1..9), 200), parse(&input, input.len(), 200), "seed {seed}");
    }
}

#[test]
fn parser_refuses_broken_and_oversized_input_before_it_is_complete() {
    assert_eq!(parse(b"*2\r\n$1\r\na\r\n$35\r\n", 1, 100), Ok(vec![]));
    for (input, reason) in [
        ("*2\r\n$1\r\na\r\n$36\r\n", "exceeds 100 bytes"),
        ("*9223372036854775807\r\n", "exceeds 100 bytes"),
        ("a b c d\n", "exceeds 100 bytes"),
        (&"a".repeat(101), "too big inline request"),
        (&"*".repeat(23), "invalid multibulk length"),
        ("*1\r\n$-1\r\n", "invalid bulk length"),
        ("*1\r\n*", "expected '$', got '*'"),
        ("*1\r\n$1\r\nabc", "expected CRLF"),
        ("GET 'a'b\n", "unbalanced quotes"),
        ("GET / HTTP/1.1\r\n", "HTTP requests"),
    ] {
        assert!(parse(input.as_bytes(), 1, 100).unwrap_err().contains(reason), "{input}");
    }
}

#[test]
fn error_text_cannot_forge_a_reply() {
    let mut out = Vec::new();
    Reply::error("ERR a\r\n+OK").encode(Protocol::Resp2, &mut out);
    assert_eq!(out, b"-ERR a  +OK\r\n");
}

#[test]
fn keys_map_back_and_keep_their_prefixes() {
    for (seed, mut rng) in seeds() {
        let database = rng.u8(..DATABASES);
        let key = binary(&mut rng);
        let record = record_key(database, &key);
        assert!(
            record.starts_with(&record_prefix(database, &key[..rng.usize(..=key.len())])),
            "seed {seed}"
        );
        assert_eq!(redis_key(&record), Some((database, key)), "seed {seed}");
    }
    assert_eq!(record_key(15, b"\xc3\xa9\0\xff"), "\u{f70f}é\u{f700}\u{f7ff}");
    for record in ["\u{f701}", "\u{f710}a", "a\u{f701}", "\u{f7c3}\u{f7a9}"] {
        assert_eq!(redis_key(record), None);
    }
}

#[test]
fn values_survive_encoding_exactly() {
    for (seed, mut rng) in seeds() {
        let [a, b] = [(); 2].map(|()| binary(&mut rng));
        let field = Item::field(&a, &b);
        assert_eq!((&*field.name().unwrap(), &*field.text().unwrap()), (&*a, &*b), "seed {seed}");
        for score in [f64::from_bits(rng.u64(..)).max(f64::NEG_INFINITY), rng.f64(), rng.i32(..).into()] {
            assert_eq!(Item::scored(&a, score).score(), Ok(score), "seed {seed}");
        }
        for value in [Value::String(a), Value::Counter(rng.i64(..))] {
            let record = value.encode().unwrap();
            assert_eq!(
                Value::decode(record.kind, None, &record.value).unwrap().encode(),
                Ok(record),
                "seed {seed}"
            );
        }
    }
}

#[test]
fn collections_have_a_fixed_format() {
    for (name, golden, malformed) in [
        ("hash", r#"{"a":"1","b":"\n"}"#, r#"{"a":1}"#),
        ("set", "[\"a\",\"\u{f7ff}\"]", "[[]]"),
        ("zset", r#"{"a":"inf","b":"-inf","c":1,"d":0.1}"#, r#"{"a":"nan"}"#),
        (
            "stream",
            r#"{"entries":{"9-0":["a","1"],"10-0":["a","2"]},"state":{}}"#,
            r#"{"entries":{"9":[]},"state":{}}"#,
        ),
    ] {
        let media = format!("application/vnd.kv.{name}+json");
        assert!(Value::decode(Kind::Json, Some(&media), &malformed.into()).is_none());
        let record = Value::decode(Kind::Json, Some(&format!("{media}; charset=utf-8")), &golden.into())
            .unwrap()
            .encode()
            .unwrap();
        assert_eq!(
            (record.kind, record.content_type, record.value),
            (Kind::Json, Some(media), golden.into())
        );
    }
}

#[test]
fn float_increments_are_decimal() {
    for (left, right, sum) in [
        ("0.1", "0.2", "0.3"),
        ("5.0e3", "2.0E+2", "5200"),
        ("-.5", "+0.25", "-0.25"),
        ("0", "-1e-300", "0"),
        ("0", "6e-18", "0.00000000000000001"),
        ("1e22", "1e22", "20000000000000000000000"),
    ] {
        assert_eq!(number::add_floats(left.as_bytes(), right.as_bytes()).unwrap(), sum);
    }
}

#[test]
fn glob_with_many_stars_does_not_take_exponential_time() {
    let pattern = "a*".repeat(500) + "b";
    assert!(!glob::matches(pattern.as_bytes(), &[b'a'; 2000]));
    assert!(glob::matches(pattern.as_bytes(), ("a".repeat(2000) + "b").as_bytes()));
}

#[test]
fn reply_size_is_a_close_upper_bound_of_its_encoding() {
    let text = || Reply::bulk(vec![b'x'; 1_000]);
    for reply in [
        Reply::Integer(i64::MIN),
        Reply::Array(vec![text(), text()]),
        Reply::Pairs(vec![(text(), text())]),
    ] {
        let mut out = Vec::new();
        reply.encode(Protocol::Resp3, &mut out);
        assert!(
            (out.len()..out.len() + 200).contains(&reply.size()),
            "{} for {}",
            reply.size(),
            out.len()
        );
    }
}
