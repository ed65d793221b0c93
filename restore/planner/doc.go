// Package planner decides how a whole cluster is restored. [Node.Plan] is the sequence of checks and
// questions on the first master, and [Node.Actions] lets the others join. An empty master first gets its node
// kit. Package restore/cluster has the steps, and executes them.
//
// The machine, the configuration and the person are those of a [Node]: nothing here reads a flag.
//
// Members that a restore has declared gone can boot with their old data, and form the old cluster beside the
// restored one. [SaveLeftOut] remembers them, and [AskLeftOut] asks them again.
package planner
