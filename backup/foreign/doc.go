// Package foreign finds etcd's data in whatever a person has: a snapshot, a data directory, and any mix of
// compression, encryption and archives around them. It promises:
//
//   - formats are recognised by their content, and read as a stream;
//   - the input is never changed, and no path or link in an archive is followed;
//   - of several databases, none is chosen unasked.
//
// Begin reading at [Open].
package foreign
