// Package store keeps objects: S3, Azure Blob Storage and directories behind one small interface.
//
// All have the same semantics: an object appears whole or not at all, an exclusive create never replaces
// anything, and acknowledged objects are durable. A List right after a Put may be incomplete, as some S3
// servers are eventually consistent: nothing that must be right can depend on it.
//
// Begin reading at [Store] and [Open].
//
// # Abilities
//
// [Abilities] say what a store can do. Code asks for the ability that it needs, and never for the kind of a
// store. So a new kind is described in abilities.go and nowhere else.
//
// # Listings and rates
//
// With [ExpectListed], the caller of List says that it will stop early. A full page of segments has half a
// megabyte. The hint travels in the context, so it passes every wrapper, and it changes no result.
//
// A [Pace] slows readers and connections to a rate that they share.
//
// # Credentials
//
// [FindAWSKeys] finds the S3 keys that a user has for AWS's own tools, without using the network. The package
// limits the size of the files that AWS's SDK reads into memory by itself, and notices their changes.
// [AzureSettings] has the settings of a store in Azure Blob Storage, and reads its secrets.
package store
