// Package members has the operations that change the members of a running cluster, and those that clear its
// alarms. Each change is a plan: begin at [Add] and [Replace]. change*.go has what all changes share.
package members
