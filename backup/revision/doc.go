// Package revision has etcd's revisions as a type, and the records that etcd stores under them. See
// [Revision] and [Record].
//
// It also receives etcd's gRPC messages without decoding them ([RawCodec]), and reads their fields in place
// ([EachField]). etcd's generated types would copy every value into garbage of its own.
package revision
