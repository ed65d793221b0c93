// Package changestest makes histories for tests of the change log: a random workload of everything that etcd
// records. Apart from the cluster's timing, it is reproducible from its seed.
package changestest
