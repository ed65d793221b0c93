// Package repotest creates the content of repositories for tests.
package repotest
