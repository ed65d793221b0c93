// Package membercmd has the commands member, defrag, compact, alarm and nospace.
//
// The commands of `steward member` are in member*.go. They have two kinds of plan: changes of members
// ([ChangeKind]), and upgrades ([UpgradeKind]). change*.go has the code that all changes of members share.
package membercmd
