// Package term prints for people: tables, progress bars, sizes and ages. Its output is safe to show on a
// terminal, wherever the content came from. Begin with [Page] and [Table].
//
// Long work reports to the command that has started it through its context, so the functions in between need
// no parameter for that. See [WithProgress] and [Bars].
//
// A [YAMLWriter] rewrites JSON as YAML while it is written. YAML libraries hold a document in memory, and an
// answer can list millions of keys.
package term
