//! Chooses what a command reads: the cluster, its history, and each tenant's recovery point. Refuses a choice that may give other records
//! than the user means.

mod backup;
mod damage;
mod open;
mod point;
mod writers;

pub use self::{
    backup::{Availability, Backup, Inventory, ListedTenant, parse_time, replaced},
    open::Selection,
};
