// Package plans has what every operation with a plan needs: to propose it, to join it, to show it, and to say
// what is left on this machine afterwards. It knows no kind of plan: the package that makes one implements
// [Kind] for it.
package plans
