//! Compares collections with a `Vec`, across writes of their pages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use fastrand::Rng;

use super::{Collection, End, Summary};
use crate::error::Error;
use crate::tree::{Item, PageSource};
use crate::value_type::Type;

#[derive(Default)]
struct Store {
    pages: Mutex<BTreeMap<u64, Bytes>>,
    reads: Mutex<BTreeSet<u64>>,
}

impl PageSource for Store {
    fn read(&self, number: u64) -> Result<Option<Bytes>, Error> {
        self.reads.lock().unwrap().insert(number);
        Ok(self.pages.lock().unwrap().get(&number).cloned())
    }
}

impl Store {
    fn write(&self, collection: &Collection) -> Summary {
        let changes = collection.changes().unwrap();
        let mut pages = self.pages.lock().unwrap();
        pages.retain(|_, _| !changes.is_new);
        for (number, page) in changes.pages {
            match page {
                Some(page) => drop(pages.insert(number, page)),
                None => assert!(pages.remove(&number).is_some(), "page {number} is deleted twice"),
            }
        }
        self.reads.lock().unwrap().clear();
        changes.summary
    }

    fn reopen(self: &Arc<Self>, collection: &Collection) -> Collection {
        Collection::open(collection.value_type(), self.write(collection), self.clone() as _).unwrap()
    }
}

fn name(rng: &mut Rng) -> Vec<u8> {
    let mut name = vec![b'p'; if rng.u8(..20) == 0 { 150 } else { 0 }];
    name.extend((0..rng.usize(..5)).map(|_| *rng.choice(b"ab\0\"\xef\x9c\xff").unwrap()));
    name
}

fn filled(value_type: Type, count: usize, store: &Arc<Store>) -> Collection {
    let mut collection: Collection = Collection::new(value_type);
    let mut rng = Rng::with_seed(1);
    for _ in 0..count {
        let name = format!("{:026}", rng.u64(..));
        let item = match value_type {
            Type::List => Item::element(name.as_bytes()),
            _ => Item::scored(name.as_bytes(), rng.u32(..).into()),
        };
        collection.put(&item).unwrap();
    }
    store.reopen(&collection)
}

#[test]
fn collections_with_tiny_pages_match_a_model() {
    for seed in 0..20 {
        let mut rng = Rng::with_seed(seed);
        let value_type = [Type::List, Type::Set, Type::Hash, Type::SortedSet, Type::Stream][seed as usize % 5];
        let store = Arc::new(Store::default());
        let mut collection = store.reopen(&Collection::new(value_type));
        // The rank of an item follows from its number and its name, except in a list.
        let mut model = Vec::<(i64, Vec<u8>, Item)>::new();
        for round in 0..30 {
            collection.elements.set_capacity(100);
            collection.index.set_capacity(100);
            for _ in 0..rng.usize(..60) {
                let anywhere = rng.usize(..=model.len());
                let rank = rng.choice([0, anywhere, anywhere, model.len()]).unwrap();
                if rng.u8(..100) < if round < 20 { 10 } else { 70 } {
                    let length = if rng.u8(..30) == 0 { 300 } else { 3 };
                    let ranks = rank..model.len().min(rank + rng.usize(..length));
                    collection.remove_range(ranks.clone()).unwrap();
                    model.drain(ranks);
                    continue;
                }
                let name = name(&mut rng);
                let number = rng.i64(0..2000);
                let id = format!("{}-{}", number / 20, number % 20).into_bytes();
                let (number, item) = match value_type {
                    Type::Hash => (0, Item::field(&name, &id.repeat(rng.usize(..9)))),
                    Type::SortedSet => (number % 9, Item::scored(&name, (number % 9 - 4) as f64 / 3.0)),
                    Type::Stream => (number, Item::member(&id, b"[]")),
                    _ => (0, Item::element(&name)),
                };
                let name = item.name().unwrap().into_owned();
                if value_type == Type::List {
                    collection.elements.insert(rank, &item).unwrap();
                    model.insert(rank, (number, name, item));
                    continue;
                }
                let old = model
                    .iter()
                    .position(|(_, other, _)| *other == name)
                    .map(|index| model.remove(index).2);
                assert_eq!(collection.put(&item).unwrap(), old, "seed {seed}");
                let rank = model.partition_point(|other| (other.0, &other.1) < (number, &name));
                model.insert(rank, (number, name, item));
            }
            if value_type == Type::Stream {
                collection.index.put(&Item::member(&name(&mut rng), b"[1]")).unwrap();
            }
            collection = store.reopen(&collection);
            let items: Vec<_> = collection.ranked().iter().rev().map(Result::unwrap).collect();
            assert!(items.iter().eq(model.iter().rev().map(|(.., item)| item)), "seed {seed}");
            let json = collection.encode().unwrap();
            let unread = |page: &&u64| **page > 1 && !store.reads.lock().unwrap().contains(page);
            assert_eq!(store.pages.lock().unwrap().keys().find(unread), None, "seed {seed}: unreachable");
            if round % 10 == 9 {
                let mut copy = Collection::new(value_type);
                let mut position = Some(0);
                while let Some((part, next)) = position.map(|position| collection.part(position, 300).unwrap()) {
                    copy.append(&<Collection>::decode(value_type, &part).unwrap(), 0..usize::MAX)
                        .unwrap();
                    position = next;
                }
                assert_eq!(copy.encode().unwrap(), json, "seed {seed}");
            }
        }
    }
}

#[test]
fn a_change_writes_one_path_of_pages_that_fit_a_row() {
    for (value_type, trees, item) in [(Type::List, 1, Item::element(b"1")), (Type::SortedSet, 2, Item::scored(b"1", 9.0))] {
        let store = Arc::default();
        let mut collection = filled(value_type, 3_000, &store);
        assert!(store.pages.lock().unwrap().values().all(|page| page.len() <= 1_024));
        collection.put(&item).unwrap();
        assert_eq!(store.reads.lock().unwrap().len(), 3 * trees);
        assert!((3 * trees..=4 * trees).contains(&collection.changes().unwrap().pages.len()));
    }
}

#[test]
fn push_of_a_large_element_does_not_write_its_neighbour() {
    let mut list = filled(Type::List, 100, &Arc::default());
    list.push(End::Head, &Item::element(&[b'a'; 900])).unwrap();
    list.push(End::Tail, &Item::element(&[b'b'; 900])).unwrap();
    assert_eq!(list.changes().unwrap().pages.len(), 3);
}

#[test]
fn removed_names_do_not_stay_in_separators() {
    let store = Arc::<Store>::default();
    let mut set: Collection = Collection::new(Type::Set);
    for number in 10..50 {
        let long = ['a', 'b', 'c', 'd'].map(|last| format!("{number}{}{last}", "x".repeat(5_000)));
        for name in [format!("{number}a"), format!("{number}z")].iter().chain(&long) {
            set.put(&Item::element(name.as_bytes())).unwrap();
        }
        long.iter().for_each(|name| assert!(set.remove(name.as_bytes()).unwrap().is_some()));
        set = store.reopen(&set);
    }
    assert!(store.pages.lock().unwrap().values().all(|page| page.len() <= 1_024));
}

#[test]
fn long_removal_reads_only_what_it_keeps() {
    let store = Arc::default();
    let mut set = filled(Type::SortedSet, 1_000, &store);
    let kept = [0, 999].map(|rank| set.index.get(rank).unwrap());
    set.remove_range(1..999).unwrap();
    assert!(store.reads.lock().unwrap().len() <= 5 && set.changes().unwrap().is_new);
    assert_eq!([0, 1].map(|rank| set.index.get(rank).unwrap()), kept);
}

#[test]
fn pages_have_a_fixed_format() {
    let mut set: Collection = Collection::new(Type::SortedSet);
    set.elements.set_capacity(20);
    set.index.set_capacity(20);
    for (name, score) in [("ann", 2.0), ("bob", 1.0), ("boris", 2.5)] {
        set.put(&Item::scored(name.as_bytes(), score)).unwrap();
    }
    let golden = [
        r#"[1,[["",2,2],["bor",3,1]]]"#,
        r#"[1,[["",4,2],["c004",5,1]]]"#,
        r#"[0,{"ann":2,"bob":1}]"#,
        r#"[0,{"boris":2.5}]"#,
        r#"[0,{"bob":1,"ann":2}]"#,
        r#"[0,{"boris":2.5}]"#,
    ];
    assert_eq!(
        set.changes().unwrap().pages,
        Vec::from_iter((0..).zip(golden.map(|page| Some(page.into()))))
    );
    assert_eq!(crate::tree::id_key(1_700, 0), b"d1700a0");
}

#[test]
fn text_from_rest_survives_paging() {
    let json = Bytes::from("{ \"b\" : 1.00000000000000000001, \"\\u0000\": 1, \"a\": 1, \"\u{f700}\": 2, \"a\": -0 }");
    let set = Arc::<Store>::default().reopen(&Collection::decode(Type::SortedSet, &json).unwrap());
    assert_eq!((set.len(), set.elements.find(b"\0").unwrap().unwrap().score()), (3, Ok(2.0)));
    assert_eq!(
        set.encode().unwrap(),
        "{\"\\u0000\":1, \"\u{f700}\":2,\"a\":-0,\"b\":1.00000000000000000001}"
    );
}

#[test]
fn damaged_pages_fail_without_a_panic() {
    let store = Arc::<Store>::default();
    let summary = store.write(&filled(Type::List, 100, &store));
    let intact = store.pages.lock().unwrap().clone();
    let open = || <Collection>::open(Type::List, summary, store.clone()).unwrap();
    for page in [
        None,
        Some(""),
        Some("[0,]"),
        Some(r#"[0,["a"]]"#),
        Some("[0,[]]"),
        Some("[0,{}]"),
        Some("[1,[]]"),
        Some(r#"[1,[["",2,35]]]"#),
    ] {
        store.pages.lock().unwrap().remove(&2);
        store.pages.lock().unwrap().extend(page.map(|page| (2, page.into())));
        assert!(open().pop(End::Head, 1).is_err() && open().encode().is_err(), "{page:?}");
        assert_eq!(open().pop(End::Tail, 1).unwrap().len(), 1);
    }
    for seed in 0..500 {
        let mut rng = Rng::with_seed(seed);
        let (number, page) = rng.choice(&intact).unwrap();
        let mut page = page.to_vec();
        *rng.choice(&mut page).unwrap() = *rng.choice(b"0234[],\" \\").unwrap();
        store
            .pages
            .lock()
            .unwrap()
            .extend(intact.clone().into_iter().chain([(*number, page.into())]));
        assert!(open().pop(End::Head, 60).map_or(true, |items| items.len() == 60), "seed {seed}");
    }
}
