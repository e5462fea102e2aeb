//! Where the operator works: in all namespaces, or in those that it was told.
//!
//! In: names of namespaces. Out: [`Scope`]s, each with its own watches. Absent: rights, which the chart gives.

use kube::{Api, Client, Resource, core::NamespaceResourceScope};

/// One namespace, or all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    /// All namespaces.
    All,
    /// This one.
    Namespace(String),
}

impl Scope {
    /// The scopes to work in: one for all namespaces unless some are named.
    pub fn from_namespaces(namespaces: &[String]) -> Vec<Scope> {
        if namespaces.is_empty() {
            return vec![Scope::All];
        }
        namespaces.iter().cloned().map(Scope::Namespace).collect()
    }

    /// The API of a kind in this scope.
    pub fn api<K>(&self, client: &Client) -> Api<K>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    {
        match self {
            Scope::All => Api::all(client.clone()),
            Scope::Namespace(namespace) => Api::namespaced(client.clone(), namespace),
        }
    }

    /// Whether a namespace is in it.
    pub fn contains(&self, namespace: &str) -> bool {
        match self {
            Scope::All => true,
            Scope::Namespace(name) => name == namespace,
        }
    }
}
