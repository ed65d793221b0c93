// Package certificates replaces the certificates of this machine without a plan. [Recover] does so once they
// have expired.
package certificates
