package foreign

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"filippo.io/age/armor"

	"etcd-steward/internal/fail"
)

// A format is known by its first bytes, whatever the file's name.
type format string

const (
	formatUnknown  format = ""
	formatEmpty    format = "empty"
	formatDatabase format = "database"
	formatTar      format = "tar"
	formatZip      format = "zip"

	formatGzip  format = "gzip"
	formatZlib  format = "zlib"
	formatZstd  format = "zstd"
	formatXz    format = "xz"
	formatBzip2 format = "bzip2"
	formatAge   format = "age"
	formatArmor format = "armor"

	// These are only recognised to be refused by name.
	formatDelta   format = "Gardener's events"
	formatV2      format = "v2 store"
	formatSQLite  format = "SQLite"
	formatLz4     format = "lz4"
	format7z      format = "7z"
	formatOpenSSL format = "openssl enc"
	formatPGP     format = "OpenPGP"
)

var magics = []struct {
	format format
	prefix string
}{
	{formatZip, "PK\x03\x04"},
	{formatGzip, "\x1f\x8b\x08"},
	{formatZlib, "\x78\x01"},
	{formatZlib, "\x78\x5e"},
	{formatZlib, "\x78\x9c"},
	{formatZlib, "\x78\xda"},
	{formatZstd, "\x28\xb5\x2f\xfd"},
	{formatZstd, "\x50\x2a\x4d\x18"}, // pzstd begins with a skippable frame
	{formatXz, "\xfd7zXZ\x00"},
	{formatBzip2, "BZh"},
	{formatAge, "age-encryption.org/"},
	{formatArmor, armor.Header},
	{formatDelta, `[{"etcdEvent":`},
	{formatSQLite, "SQLite format 3\x00"},
	{formatLz4, "\x04\x22\x4d\x18"},
	{format7z, "7z\xbc\xaf\x27\x1c"},
	{formatOpenSSL, "Salted__"},
	{formatPGP, "-----BEGIN PGP MESSAGE"},
}

// headSize is how much detect needs.
const headSize = maxText + 1024

// detect returns the format of content, and how many bytes of text precede it. A shell that redirects both
// outputs of a command puts log lines there.
func detect(head []byte) (f format, text int) {
	if f := detectExactly(head); f != formatUnknown {
		return f, 0
	}
	for line := range bytes.Lines(head[:min(len(head), maxText)]) {
		if text += len(line); slices.ContainsFunc(line, isBinary) {
			break
		}
		switch f := detectMagic(head[text:]); f {
		case formatDatabase, formatGzip, formatZstd, formatXz: // no line of text begins like these
			return f, text
		}
	}
	return formatUnknown, 0
}

func detectExactly(head []byte) format {
	if len(head) == 0 {
		return formatEmpty
	}
	// The oldest tar has no magic, but every header has a checksum. About one meta page in a thousand matches
	// that too: its field is empty, and its bytes, taken as signed, can add up to zero.
	if h, _ := tar.NewReader(bytes.NewReader(head)).Next(); h != nil && !isMeta(head) {
		return formatTar
	}
	if head[0] == 0x08 && bytes.Contains(head[:min(len(head), 32)], []byte(`{"Root":{`)) {
		return formatV2
	}
	return detectMagic(head)
}

func detectMagic(head []byte) format {
	if isMeta(head) {
		return formatDatabase
	}
	start := string(head[:min(len(head), 64)])
	for _, m := range magics {
		if strings.HasPrefix(start, m.prefix) {
			return m.format
		}
	}
	if isPGP(head) {
		return formatPGP
	}
	return formatUnknown
}

// isPGP recognises the packet with the session key, which begins a message: its tag, length and version
// (RFC 9580, 5.1 and 5.3).
func isPGP(head []byte) bool {
	if len(head) < 4 {
		return false
	}
	switch head[0] {
	case 0x8c, 0xc3: // a passphrase; 0xc3 also begins letters in UTF-8
		return head[1] < 0x80 && head[2] >= 4 && head[2] <= 6
	case 0x84, 0x85, 0xc1: // a public key
		version := head[2]
		if head[0] == 0x85 || head[0] == 0xc1 && head[1] >= 192 {
			version = head[3]
		}
		return version == 3 || version == 6
	}
	return false
}

// isBinary reports whether a byte cannot be part of a log line, which may have colours.
func isBinary(b byte) bool { return b < ' ' && b != '\n' && b != '\r' && b != '\t' && b != 0x1b }

// refusal returns why content of a format cannot be used.
func (f format) refusal() error {
	switch f {
	case formatUnknown:
		return ErrNoDatabase
	case formatEmpty:
		return fail.New(fail.Wanting, errors.New("the file is empty"), "check the job that wrote it, and use another backup")
	case formatDelta:
		return fail.New(fail.Wanting, errors.New("an incremental snapshot of Gardener has only events, and no database"),
			"pass the Full-... object before it; to keep the later changes, restore with Gardener's etcdbrctl")
	case formatV2:
		return fail.New(fail.Wanting, errors.New("a raft snapshot (.snap) has only v2 data, which steward does not restore"),
			"pass the whole data directory: its v3 keys are in member/snap/db")
	case formatSQLite:
		return fail.Hint(fmt.Errorf("an SQLite file is %w", ErrNoDatabase), "if it is the state.db of k3s, copy it back into place")
	}
	return fail.Hint(fmt.Errorf("the format %s is %w", f, ErrFormat), "unpack it with its own program; --from-file - reads a pipe")
}
