package provision

import (
	"errors"
	"regexp"
	"strings"
)

// keySetting matches a line of a shell script, an environment file or AWS's credentials file. A secret can
// end in "=" too, so only AWS's names count. A comment may follow the value.
var keySetting = regexp.MustCompile(`(?i)^(?:export\s+)?(aws_[a-z_]+)\s*=\s*(.*?)(?:\s+#.*)?$`)

// ParseKeys reads the access key ID and the secret key: as two words, or under the names that AWS gives them.
// No error repeats the text.
func ParseKeys(text string) (Keys, error) {
	var ids, secrets, words []string
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		setting := keySetting.FindStringSubmatch(line)
		if setting == nil {
			words = append(words, strings.Fields(line)...)
			continue
		}
		switch value := strings.Trim(setting[2], `"'`); strings.ToLower(setting[1]) {
		case "aws_access_key_id":
			ids = append(ids, value)
		case "aws_secret_access_key":
			secrets = append(secrets, value)
		case "aws_session_token":
			return Keys{}, errors.New("these keys are temporary: backups would stop when they expire")
		}
	}
	switch named := len(ids) + len(secrets); {
	case named == 0 && len(words) == 2:
		return Keys{ID: words[0], Secret: words[1]}, nil
	case named == 0:
		return Keys{}, errors.New("want the key ID and the secret key on two lines")
	case len(ids) != 1 || len(secrets) != 1 || ids[0] == "" || secrets[0] == "":
		return Keys{}, errors.New("want one AWS_ACCESS_KEY_ID and one AWS_SECRET_ACCESS_KEY")
	}
	return Keys{ID: ids[0], Secret: secrets[0]}, nil
}
