// Package recovercmd has `steward recover`. It inspects the masters that it reaches, lets package recovery
// choose a step, asks the person what only they can know, has the step taken, and inspects them again.
package recovercmd
