//! The databases that a migration covers.

#[derive(Clone, Copy)]
pub enum Databases {
    All,
    One { source: i64, target: i64 },
}

impl Databases {
    pub fn includes(self, database: i64) -> bool {
        !matches!(self, Databases::One { source, .. } if source != database)
    }

    pub fn in_target(self, database: i64) -> i64 {
        match self {
            Databases::All => database,
            Databases::One { target, .. } => target,
        }
    }
}
