package input

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"strings"
)

const (
	// codeAlphabet is Crockford's: no letter that looks like a digit or another letter.
	codeAlphabet = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"
	codeRandom   = 20 // symbols of 5 bits each: 100 bits
	codeCheck    = 4  // a checksum: one typo in a million goes unnoticed
	codeLength   = codeRandom + codeCheck
	codeGroup    = 4
)

// NewCode returns the symbols of a new random code.
func NewCode() string {
	raw := make([]byte, codeRandom)
	_, _ = rand.Read(raw) // never fails
	for i, b := range raw {
		raw[i] = codeAlphabet[int(b)%len(codeAlphabet)]
	}
	return string(raw) + checkSymbols(string(raw))
}

func checkSymbols(random string) string {
	sum := sha256.Sum256([]byte("etcd-steward plan code\n" + random))
	check := make([]byte, codeCheck)
	for i := range check {
		check[i] = codeAlphabet[int(sum[i])%len(codeAlphabet)]
	}
	return string(check)
}

// ParseCode returns the symbols of a code as people type it: in any case, with or without dashes and spaces.
// Errors call the code by its name.
func ParseCode(name, text string) (string, error) {
	symbols := strings.Map(func(r rune) rune {
		switch r {
		case '-', ' ', '\t', '\r', '\n':
			return -1
		case 'O':
			return '0'
		case 'I', 'L':
			return '1'
		case 'U':
			return 'V'
		}
		return r
	}, strings.ToUpper(text))
	var err error
	switch bad := strings.Trim(symbols, codeAlphabet); {
	case symbols == "":
		err = fmt.Errorf("the %s is empty", name)
	case bad != "":
		err = fmt.Errorf("typo in the %s: %q is not a character of a code", name, []rune(bad)[0])
	case len(symbols) != codeLength:
		err = fmt.Errorf("typo in the %s: it has %d characters instead of %d", name, len(symbols),
			codeLength)
	case checkSymbols(symbols[:codeRandom]) != symbols[codeRandom:]:
		err = fmt.Errorf("typo in the %s: its checksum does not match", name)
	default:
		return symbols, nil
	}
	return "", err
}

// GroupCode returns the symbols in groups, for a person.
func GroupCode(symbols string) string {
	var groups []string
	for i := 0; i < len(symbols); i += codeGroup {
		groups = append(groups, symbols[i:min(i+codeGroup, len(symbols))])
	}
	return strings.Join(groups, "-")
}
