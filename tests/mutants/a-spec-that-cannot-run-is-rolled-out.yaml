proves: a stored value with which no pod can run restarts no member
file: operator/src/cluster/runnable.rs
find: 'template::restore(&validated, good)'
replace: 'template::restore(&validated, good).and(Some(validated))'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::runnable::"]
