// Package screen prints what several groups of commands show.
package screen
