// Package converge judges whether an object has reached its specification, and names the component that it
// waits for. [Judge] uses kstatus, with rules of its own where kstatus calls a broken object current or a
// resting one unfinished. It reads no clock and does no I/O.
//
// # Findings
//
// All checks of a Kubernetes cluster report a [Finding]. It names what was checked, the component that is
// responsible, the evidence and the next command.
//
// # Owners
//
// [FateOf] is the one rule for what becomes of a deleted object: whether Kubernetes creates it again, an
// operator is expected to, or only a backup can. A controller reference alone promises nothing. The rule does
// no I/O, and accepts objects of any shape.
package converge
