package setup

import (
	"encoding/csv"
	"encoding/json"
	"errors"
	"regexp"
	"slices"
	"strings"

	"etcd-steward/cmd/internal/config"
)

// A keyRole is what a named value of a file with keys is.
type keyRole int

const (
	otherValue keyRole = iota
	keyID
	secretKey
	sessionToken
)

var (
	// keySetting matches a line of a shell script, an environment file, AWS's credentials file, or the
	// output of MinIO's client. A comment may follow the value.
	keySetting = regexp.MustCompile(`^(?:export\s+)?([\w ]+?)\s*[=:]\s*(.*?)(?:\s+#.*)?$`)
	// keyMember matches a member of a JSON object, at any depth, whose value is a string.
	keyMember = regexp.MustCompile(`"(\w+)"\s*:\s*("(?:[^"\\]|\\.)*")`)
	// plainID matches no word of the other forms. A request's signature has no room for most of those signs.
	plainID     = regexp.MustCompile(`^[^=,;/"'{\[#]*[^=,;/"'{\[#:]$`)
	codeFence   = regexp.MustCompile("(?m)^```\\w*$")
	controlSign = regexp.MustCompile(`[^\PC\t\r\n]`)
	notLetter   = regexp.MustCompile(`[^a-z]`)
)

// roleOf knows the names of AWS and MinIO in any spelling, such as "Access key ID" and "secretKey".
func roleOf(name string) keyRole {
	name = notLetter.ReplaceAllString(strings.ToLower(name), "")
	switch {
	case strings.HasSuffix(name, "secretaccesskey"), strings.HasSuffix(name, "secretkey"):
		return secretKey
	case strings.HasSuffix(name, "accesskeyid"), strings.HasSuffix(name, "accesskey"):
		return keyID
	case strings.HasSuffix(name, "sessiontoken"):
		return sessionToken
	}
	return otherValue
}

// keyValues are the different values that a file has for each role.
type keyValues map[keyRole][]string

func (v keyValues) add(name, value string) {
	role := roleOf(name)
	if role != otherValue && value != "" && !slices.Contains(v[role], value) {
		v[role] = append(v[role], value)
	}
}

// ParseKeys reads the access key ID and the secret key: as two words, or under their names in settings, a
// table or JSON. No error repeats the text.
func ParseKeys(text string) (config.S3Keys, error) {
	text = strings.TrimSpace(codeFence.ReplaceAllString(text, ""))
	if controlSign.MatchString(text) {
		return config.S3Keys{}, errors.New("the file has control characters, such as a terminal's colours")
	}
	values := keyValues{}
	var words []string
	switch {
	case json.Valid([]byte(text)):
		values.readJSON(text)
	case strings.HasPrefix(text, "{"):
		return config.S3Keys{}, errors.New("invalid JSON")
	case !values.readTable(text):
		words = values.readSettings(text)
	}
	switch {
	case len(values[sessionToken]) > 0:
		return config.S3Keys{}, errors.New("these keys are temporary: backups would stop when they expire")
	case len(values) == 0 && len(words) == 2 && plainID.MatchString(words[0]):
		return config.S3Keys{ID: words[0], Secret: words[1]}, nil
	case len(values) == 0:
		return config.S3Keys{}, errors.New("want the key ID and the secret key on two lines, AWS's CSV or MinIO's JSON")
	case len(values[keyID]) != 1 || len(values[secretKey]) != 1:
		return config.S3Keys{}, errors.New("want one AWS_ACCESS_KEY_ID and one AWS_SECRET_ACCESS_KEY")
	}
	return config.S3Keys{ID: values[keyID][0], Secret: values[secretKey][0]}, nil
}

func (v keyValues) readJSON(text string) {
	for _, member := range keyMember.FindAllStringSubmatch(text, -1) {
		var value string
		_ = json.Unmarshal([]byte(member[2]), &value) // the whole text is valid
		v.add(member[1], strings.TrimSpace(value))
	}
}

// readTable reports whether the text has a header with both keys, as AWS or a spreadsheet saves it.
func (v keyValues) readTable(text string) bool {
	for _, separator := range ",;\t|" {
		r := csv.NewReader(strings.NewReader(text))
		r.Comma, r.FieldsPerRecord = separator, -1
		rows, _ := r.ReadAll() // none if it is no such table
		header := slices.IndexFunc(rows, namesKeys)
		if header < 0 {
			continue
		}
		for _, row := range rows[header+1:] {
			for i, cell := range row[:min(len(row), len(rows[header]))] {
				if !namesKeys(row) {
					v.add(rows[header][i], strings.TrimSpace(cell))
				}
			}
		}
		return true
	}
	return false
}

func namesKeys(row []string) bool {
	has := func(role keyRole) bool {
		return slices.ContainsFunc(row, func(cell string) bool { return roleOf(cell) == role })
	}
	return has(keyID) && has(secretKey)
}

// readSettings returns the words of the other lines.
func (v keyValues) readSettings(text string) (words []string) {
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		setting := keySetting.FindStringSubmatch(line)
		switch {
		case setting != nil && roleOf(setting[1]) != otherValue:
			v.add(setting[1], strings.Trim(setting[2], `"'`))
		case !strings.HasPrefix(line, "# "): // a secret can begin with that sign
			words = append(words, strings.Fields(line)...)
		}
	}
	return words
}
