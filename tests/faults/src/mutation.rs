//! Mutation testing (`make test-mutations`): a test that guards a safety rule must fail when that rule is broken.
//!
//! Mutants are not generated at random. Each is a YAML file ([`mutant`]) that states what it proves and names the check that must catch it.
//! Mutants are built in a [`copy`] of the tracked files, so they never reach the working tree or its build artifacts. The run fails if any
//! mutant survives.

pub mod copy;
pub mod mutant;
pub mod run;
