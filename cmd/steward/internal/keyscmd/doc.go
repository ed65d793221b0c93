// Package keyscmd has `steward keys`: the commands that read and compare keys at restore points, and put them
// back. Begin at [Command].
package keyscmd
