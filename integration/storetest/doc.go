// Package storetest has the conformance suite of store.Store, and faults for tests.
//
// Every implementation must pass [Run], also with injected faults. The suite tests the contract in
// backup/store/store.go, not an implementation.
//
// # Faults
//
// The faults make stores fail like real ones: lost responses, server errors, truncated bodies, ignored
// conditions, a store that dies between two operations. A [Transport] works on HTTP, below the S3 store.
// [WithHooks] works on any store. Every random choice comes from one seed.
package storetest
