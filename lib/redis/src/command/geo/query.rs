//! The arguments of the six search commands.

use bytes::Bytes;

use super::members::position;
use super::text::{parse_point, parse_unit};
use crate::command::arguments::{is, split};
use crate::geo::{Area, Point, Shape};
use crate::keyspace::{Access, Error, Keyspace};
use crate::number::{parse_float, parse_integer};
use crate::tree::Tree;

/// The commands that end in `_RO` have [`Access::Read`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Syntax {
    Radius(Access),
    RadiusByMember(Access),
    Search,
    SearchStore,
}

#[derive(Clone, Copy)]
pub(super) enum Order {
    NearestFirst,
    FarthestFirst,
}

#[derive(Default)]
pub(super) struct Query<'a> {
    from_member: Option<Point>,
    from_point: Option<Point>,
    circle: Option<Shape>,
    rectangle: Option<Shape>,
    /// The unit of distances, in metres.
    pub(super) unit: f64,
    pub(super) order: Option<Order>,
    pub(super) count: Option<usize>,
    /// Whether the search ends with the first `count` matches.
    pub(super) any: bool,
    pub(super) with_distance: bool,
    pub(super) with_score: bool,
    pub(super) with_position: bool,
    pub(super) destination: Option<&'a Bytes>,
    pub(super) stores_distance: bool,
}

impl<'a> Query<'a> {
    /// `members` are those of the source key, by name.
    pub(super) fn parse(db: &mut dyn Keyspace, arguments: &'a [Bytes], syntax: Syntax, members: &Tree) -> Result<(Area, Self), Error> {
        let mut query = Query::default();
        let mut words = match (syntax, arguments) {
            (Syntax::Radius(_), [_, longitude, latitude, rest @ ..]) => {
                query.from_point = Some(parse_point(longitude, latitude)?);
                query.parse_circle(rest)?
            }
            // Redis does not check the radius if the key is absent.
            (Syntax::RadiusByMember(_), [_, _, _, _, rest @ ..]) if members.is_empty() => {
                query.from_member = Some(Point::default());
                query.circle = Some(Shape::Circle { radius: 0.0 });
                rest
            }
            (Syntax::RadiusByMember(_), [_, member, rest @ ..]) => {
                query.from_member = Some(locate(members, member)?);
                query.parse_circle(rest)?
            }
            (Syntax::Search, [_, rest @ ..]) => rest,
            (Syntax::SearchStore, [destination, _, rest @ ..]) => {
                query.destination = Some(destination);
                rest
            }
            _ => return Err(Error::syntax()),
        };
        while let [word, rest @ ..] = words {
            db.spend(1)?;
            words = query.parse_option(word, rest, syntax, members)?;
        }
        if query.count.is_some() && !query.any {
            query.order.get_or_insert(Order::NearestFirst);
        }
        Ok((query.validate(syntax)?, query))
    }

    pub(super) fn has_details(&self) -> bool {
        self.with_distance || self.with_score || self.with_position
    }

    /// Returns the words after the option's values.
    fn parse_option(&mut self, word: &[u8], mut words: &'a [Bytes], syntax: Syntax, members: &Tree) -> Result<&'a [Bytes], Error> {
        let takes_area = matches!(syntax, Syntax::Search | Syntax::SearchStore);
        let takes_destination = matches!(syntax, Syntax::Radius(Access::Modify) | Syntax::RadiusByMember(Access::Modify));
        let mut value = || words.split_off_first().ok_or_else(Error::syntax);
        match word.to_ascii_uppercase().as_slice() {
            b"ASC" => self.order = Some(Order::NearestFirst),
            b"DESC" => self.order = Some(Order::FarthestFirst),
            b"COUNT" => match parse_integer(value()?)? {
                count @ 1.. => self.count = Some(count as usize),
                _ => return Err(Error::new("COUNT must be > 0")),
            },
            b"ANY" => self.any = true,
            b"WITHCOORD" => self.with_position = true,
            b"WITHDIST" => self.with_distance = true,
            b"WITHHASH" => self.with_score = true,
            b"STOREDIST" if syntax == Syntax::SearchStore => self.stores_distance = true,
            b"STORE" | b"STOREDIST" if takes_destination => {
                self.destination = Some(value()?);
                self.stores_distance = is(word, "STOREDIST");
            }
            b"FROMMEMBER" if takes_area && self.from_point.is_none() => self.from_member = Some(locate(members, value()?)?),
            b"FROMLONLAT" if takes_area && self.from_member.is_none() => self.from_point = Some(parse_point(value()?, value()?)?),
            b"BYRADIUS" if takes_area && self.rectangle.is_none() => return self.parse_circle(words),
            b"BYBOX" if takes_area && self.circle.is_none() => return self.parse_box(words),
            _ => return Err(Error::syntax()),
        }
        Ok(words)
    }

    fn parse_circle(&mut self, words: &'a [Bytes]) -> Result<&'a [Bytes], Error> {
        let ([radius, unit], rest) = split(words)?;
        let radius = parse_length(radius, "radius")?;
        if radius < 0.0 {
            return Err(Error::new("radius cannot be negative"));
        }
        self.unit = parse_unit(unit)?;
        self.circle = Some(Shape::Circle {
            radius: radius * self.unit,
        });
        Ok(rest)
    }

    fn parse_box(&mut self, words: &'a [Bytes]) -> Result<&'a [Bytes], Error> {
        let ([width, height, unit], rest) = split(words)?;
        let sides = [parse_length(width, "width")?, parse_length(height, "height")?];
        if sides.iter().any(|side| *side < 0.0) {
            return Err(Error::new("height or width cannot be negative"));
        }
        self.unit = parse_unit(unit)?;
        let [width, height] = sides.map(|side| side * self.unit);
        self.rectangle = Some(Shape::Box { width, height });
        Ok(rest)
    }

    fn validate(&self, syntax: Syntax) -> Result<Area, Error> {
        let subject = match syntax {
            Syntax::Search => "GEOSEARCH",
            Syntax::SearchStore => "GEOSEARCHSTORE",
            Syntax::Radius(_) | Syntax::RadiusByMember(_) => "STORE option in GEORADIUS",
        };
        if self.destination.is_some() && self.has_details() {
            return Err(Error::new(format_args!(
                "{subject} is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
            )));
        }
        let missing = |options| Error::new(format_args!("exactly one of {options} can be specified for {subject}"));
        let centre = self
            .from_member
            .or(self.from_point)
            .ok_or_else(|| missing("FROMMEMBER or FROMLONLAT"))?;
        let shape = self.circle.or(self.rectangle).ok_or_else(|| missing("BYRADIUS and BYBOX"))?;
        if self.any && self.count.is_none() {
            return Err(Error::new("the ANY argument requires COUNT argument"));
        }
        Ok(Area { centre, shape })
    }
}

fn parse_length(text: &[u8], name: &str) -> Result<f64, Error> {
    parse_float(text).map_err(|_| Error::new(format_args!("need numeric {name}")))
}

/// A search of an absent key finds nothing, so any position serves for it.
fn locate(members: &Tree, name: &[u8]) -> Result<Point, Error> {
    let found = position(members.find(name)?)?.or(members.is_empty().then(Point::default));
    found.ok_or_else(|| Error::new("could not decode requested zset member"))
}
