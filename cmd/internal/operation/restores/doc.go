// Package restores has the operations that restore: a whole cluster by a plan ([Plan], [Continue]), from what
// is left on a disk ([Survive]), one data directory ([DataDir]), and a node kit ([Kit]). It adds the store,
// the questions and the screens to what the packages below restore check and do.
package restores
