// Package platform has the system calls that only Linux has, a clock that cannot be set, and Go's memory
// limit.
//
// On other systems, hints to the kernel do nothing, and the calls that only a master needs return
// [errors.ErrUnsupported]. The build tag "portable" selects those variants on Linux too, so that tests can
// run them.
//
// A [Moment] measures time across the processes of one machine and one boot.
//
// [SetHeapLimit] keeps Go's soft memory limit above the memory that is in use. The limit is chosen for
// streams, whose memory is constant. A listing grows with the repository. Once it fills the limit, the
// garbage collector runs without a pause, and frees nothing that a later run would not.
package platform
