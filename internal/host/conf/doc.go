// Package conf reads the files that configure etcd on a machine, and edits their text: systemd's units,
// environment files, YAML manifests and etcd's own settings. It tells where each value is written, so that a
// single value can be changed. If a setting is unclear, it tells why instead of guessing. Begin with
// [Settings] and [LoadService].
//
// # The machine's files
//
// A [Tree] reads files below a root: "/", or a directory that stands for it. Symbolic links are followed as
// on the machine itself, and never lead out of the root. All reads are bounded.
//
// # Units
//
// Unit and environment files are read as systemd itself reads them: continuation lines, resets, drop-ins in
// their order, quoting, specifiers and variables. The package ignores what systemd ignores, and keeps the
// position of each word. It supports what etcd's services need (Environment=, EnvironmentFile=, ExecStart=
// and a few more), and does not connect to systemd.
//
// go-systemd's parser is not used. It refuses lines longer than 2048 bytes, keeps comments inside
// continuation lines, and fails where systemd continues.
//
// # YAML
//
// [ParseYAML] reads a document. A [YAMLDocument] changes a single value in its text, and leaves every other
// byte unchanged wherever the edited text keeps its meaning.
//
// # Settings of etcd
//
// An etcd gets its settings from flags, environment variables or a YAML file. [Given.Settings] returns them,
// each with its origin.
//
// # Certificate files
//
// [CertConventions] is the one table of the file names that installers use for etcd's certificates.
package conf
