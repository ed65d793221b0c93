// Package restorecmd has `steward restore` and `steward drill`: mostly their flags. Package
// operation/restores does the work. Begin at [Command] and [Drill].
package restorecmd
