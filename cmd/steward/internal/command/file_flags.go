package command

import (
	"etcd-steward/cmd/internal/session/source"
)

// FileFlags returns --from-file and --skip-hash-check. A command with them also uses [Spool].
func FileFlags(o *source.File) []*Flag {
	return []*Flag{
		String(&o.Name, "from-file", "snapshot, archive or data directory at this `PATH`"), SkipHashFlag(o),
	}
}

// SkipHashFlag returns --skip-hash-check.
func SkipHashFlag(o *source.File) *Flag {
	return Rare(Bool(&o.SkipHashCheck, "skip-hash-check",
		"accept a copied db file, or a snapshot that etcdutl has changed"))[0]
}

// ObjectFlags returns --etcd-prefix, --encryption-config and the flags of a file and of the standby.
func ObjectFlags(o *source.Objects) []*Flag {
	own := []*Flag{
		String(&o.Prefix, "etcd-prefix", "the API server's --etcd-`PREFIX`").DefaultText("detected"),
		String(&o.EncryptionConfig, "encryption-config", "`FILE` with an EncryptionConfiguration to try first").
			MayBeEmpty(),
	}
	return append(FileFlags(&o.File), Rare(append(own, StandbyFlags(&o.Standby)...)...)...)
}
