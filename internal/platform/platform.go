// Package platform has the system calls that only Linux has. Elsewhere, hints to the kernel do nothing, and
// the calls that only a master needs return [errors.ErrUnsupported].
//
// The build tag "portable" selects those variants on Linux too, so that tests can run them.
package platform

// An Inode has what os.Stat does not tell.
type Inode struct {
	Number uint64
	Born   int64 // Unix time in nanoseconds; 0 if unknown
}
