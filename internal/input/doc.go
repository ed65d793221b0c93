// Package input reads what people type or name: small files, times, sizes, schedules, codes and the values of
// flags. A text with two common meanings is an error that names both.
//
// # Files
//
// [ReadFile] reads within a limit of size and time. A file beyond its limit is an error, and is never
// truncated. docs/reference/support.md lists the limits.
//
// Pipes are accepted, so that a secret need not be on a disk. For regular files alone, and for the
// directories of other users, see package rootdir.
//
// # Values
//
// [ParseTime], [ParseDuration], [ParseSize] and [ParseBool] read values as people type them and as common
// programs print them. Flags and the configuration share these parsers.
//
// # Schedules
//
// The ticks of a [Schedule] depend on the schedule and the time alone, so that daemons on several masters
// agree on every tick. No tick is lost when the clocks go forward.
//
// # Codes
//
// [NewCode] and [ParseCode] make and read the secrets that a person carries from one machine to another.
//
// # Flags
//
// [CutFlag] and [CheckFlagValue] refuse the command lines that Go's flag parser would misread. It takes any
// word as a flag's value, and a program cannot tell an empty value from the default. Both mistakes come from
// unset shell variables.
package input
