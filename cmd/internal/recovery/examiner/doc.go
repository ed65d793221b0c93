// Package examiner reads a member's data directory and the store, for `steward recover` and for healing, on
// masters and in pods. Package probe has the rules. A check that fails gives no verdict on the data.
package examiner
