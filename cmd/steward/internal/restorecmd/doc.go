// Package restorecmd has `steward restore` and `steward drill`: their flags, questions and output. Package
// restore/planner checks and decides the restore of a whole cluster. Begin at [Command] and [Drill].
package restorecmd
