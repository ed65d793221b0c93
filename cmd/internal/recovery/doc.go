// Package recovery decides what brings a cluster one step closer to being whole. [Choose] is pure, and its
// comment lists the rules that every step obeys. The command `steward recover` inspects the masters, calls
// Choose, takes that step, and inspects them again. So it needs no record of how far it has come.
// `steward health` asks this package whether that command would help.
//
// facts.go has the input, and choice.go the steps. [InPod] chooses for `steward recover` in a pod.
//
// # When a member heals itself
//
// [Heal] (heal_master.go) decides for `steward member heal` on a master. The member rejoins only if that
// loses nothing and changes only this master, and at most [HealingsPerDay] times a day.
//
// [AtStart] (heal_pod.go) decides for `steward member start`, before etcd starts in a pod or a container.
// The member starts, rejoins, founds a cluster, restores one, or waits.
//
// The packages below this one gather the facts and take the steps.
package recovery
