// Package kubetest builds keys and values as an API server stores them, for tests that need no server. Its
// functions panic on invalid input.
package kubetest
