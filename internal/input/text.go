package input

import (
	"bytes"
	"errors"
	"regexp"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

var lineEnd = regexp.MustCompile(`\r+\n?`)

// Text returns a file as Unix programs write it, also if it was saved on Windows: in UTF-8, without byte
// order marks, and with line feeds.
func Text(raw []byte) []byte {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), raw)
	if err != nil {
		return raw
	}
	text = lineEnd.ReplaceAll(text, []byte("\n"))
	return bytes.ReplaceAll(text, []byte("\n\ufeff"), []byte("\n")) // of concatenated files
}

// ErrKeyAsPath is the error for a path for which [HoldsKey] is true. It does not repeat the key.
var ErrKeyAsPath = errors.New("a secret key was passed instead of the name of its file")

var secretKey = regexp.MustCompile(
	`(?i:AGE-(SECRET-KEY|PLUGIN)-[\w-]*1[A-Z0-9]{20,})|-----BEGIN [A-Z ]*PRIVATE KEY-----(?s:.*)`)

// HoldsKey reports whether a text contains an age identity or a private key in PEM.
func HoldsKey(text string) bool { return secretKey.MatchString(text) }

// urlSignature matches the secret part of a SAS token.
var urlSignature = regexp.MustCompile(`\bsig=[\w%+/=]{20,}`)

// HideKeys returns a message without the secret keys and SAS tokens that it quotes.
func HideKeys(message string) string {
	return urlSignature.ReplaceAllString(secretKey.ReplaceAllString(message, "(secret key)"), "sig=(secret)")
}

// ErrNotOneLine is returned by [ReadLine] for a file that is empty or has several lines.
var ErrNotOneLine = errors.New("must hold one line")

var blankLines = regexp.MustCompile(`^([ \t]*\n)+|(\n[ \t]*)+$`)

// ReadLine reads a secret of one line. Errors never contain it.
func ReadLine(path string) (string, error) {
	raw, err := ReadFile(path, MaxFile)
	if err != nil {
		return "", err
	}
	line := blankLines.ReplaceAll(Text(raw), nil) // spaces within the line can belong to a password
	if len(line) == 0 || bytes.ContainsAny(line, "\r\n\x00") {
		return "", ErrNotOneLine
	}
	return string(line), nil
}
