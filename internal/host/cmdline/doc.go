// Package cmdline finds out which programs a command line runs in the end, with which arguments and
// variables: by themselves, by another program, by a shell or a script, or in a container. It reads files and
// runs nothing. Begin with [Resolver.Follow].
package cmdline
