//! Mutation testing (`make test-mutations`): a test that guards a safety rule must fail when that rule is broken.
//!
//! Mutants are not generated at random. Each is a YAML document ([`mutant`]) that states what it proves and names the check that must catch
//! it. They are built in a copy of the tracked files, so they never reach the working tree or its build artifacts.

mod command;
mod copy;
pub mod mutant;
mod outcome;
pub mod run;
mod switch;
