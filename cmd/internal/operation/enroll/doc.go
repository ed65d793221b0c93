// Package enroll is the operation that sets a master or a janitor up: it asks, has package setup change the
// machine, and proves the first backup. Begin at [SetUp].
package enroll
