//! Geo commands that name their members.

use bytes::Bytes;

use super::text::{distance_reply, parse_point, parse_unit, point_reply};
use crate::command::arguments::{flags, split};
use crate::command::collection::{read, read_members};
use crate::command::sorted_set::zadd;
use crate::geo::{self, Point};
use crate::keyspace::{Error, Keyspace};
use crate::reply::Reply;
use crate::tree::Item;
use crate::value::Type::SortedSet;

pub(super) fn position(member: Option<Item>) -> Result<Option<Point>, Error> {
    member.map(|member| member.score().map(geo::position)).transpose()
}

pub(crate) fn geoadd(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([_key], rest) = split(arguments)?;
    let ([nx, xx, _], rest) = flags(rest, ["NX", "XX", "CH"]);
    let (places, incomplete) = rest.as_chunks();
    if !incomplete.is_empty() || (nx && xx) {
        return Err(Error::syntax());
    }
    let mut scored = arguments.split_at(arguments.len() - rest.len()).0.to_vec();
    for [longitude, latitude, member] in places {
        db.spend(1)?;
        scored.extend([geo::score(parse_point(longitude, latitude)?).to_string().into(), member.clone()]);
    }
    zadd(db, &scored)
}

pub(crate) fn geopos(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    read_members(db, arguments, SortedSet, |member| {
        Ok(position(member)?.map_or(Reply::NilArray, point_reply))
    })
}

pub(crate) fn geohash(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    read_members(db, arguments, SortedSet, |member| {
        Ok(position(member)?.map(geo::geohash).map_or(Reply::Nil, Reply::bulk))
    })
}

pub(crate) fn geodist(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([key, from, to], unit) = split(arguments)?;
    let unit = match unit {
        [] => 1.0,
        [unit] => parse_unit(unit)?,
        _ => return Err(Error::syntax()),
    };
    let members = &read(db, key, SortedSet)?.elements;
    let ends = position(members.find(from)?)?.zip(position(members.find(to)?)?);
    Ok(ends.map_or(Reply::Nil, |(from, to)| distance_reply(from.distance(to) / unit)))
}
