// Package maintaincmd has the commands defrag, compact, alarm and nospace.
package maintaincmd
