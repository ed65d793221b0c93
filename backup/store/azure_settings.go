package store

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"time"

	"etcd-steward/internal/input"
)

// The values of AzureSettings.Identity.
const (
	AzureWorkloadIdentity = "workload"
	AzureManagedIdentity  = "managed"
)

// AzureSettings are the configuration's block. Only one of KeyFile, SASTokenFile and Identity is set.
type AzureSettings struct {
	Account, Endpoint     string
	KeyFile, SASTokenFile string
	Identity, ClientID    string
}

// ServiceURL returns the URL above the account's containers; "" without an account.
func (s AzureSettings) ServiceURL() string {
	if s.Account == "" {
		return ""
	}
	return cmp.Or(strings.TrimRight(s.Endpoint, "/"), "https://"+s.Account+".blob.core.windows.net")
}

// SecretFile returns the file with the key or the token; "" for an identity.
func (s AzureSettings) SecretFile() string { return cmp.Or(s.KeyFile, s.SASTokenFile) }

// AzureOptions are what opens a store.
type AzureOptions struct {
	AzureSettings
	// Secret is the result of ReadSecret. Package fmt prints no value behind a pointer in a struct.
	Secret *string
}

var (
	// secretAssignment begins a line that was saved for a shell.
	secretAssignment = regexp.MustCompile(`^(export )?AZURE_[A-Z_]+=`)
	// connectionField matches a field of a connection string.
	connectionField = regexp.MustCompile(
		`(?i)(?:^|;)\s*(AccountName|AccountKey|SharedAccessSignature|BlobEndpoint|EndpointSuffix)=([^;]*)`)
	sasSignature    = regexp.MustCompile(`(^|[?&;])sig=`)
	wholeAccountKey = regexp.MustCompile(`[A-Za-z0-9+/]{86}==`)
)

// HoldsAzureSecret reports whether a text has an account key or a SAS token, and so must not be printed.
func HoldsAzureSecret(text string) bool {
	return sasSignature.MatchString(text) || wholeAccountKey.MatchString(text)
}

// ReadSecret returns the account key in base64, or the SAS token as the query of a URL. Errors never contain
// either.
func (s AzureSettings) ReadSecret() (string, error) {
	raw, err := input.ReadFile(s.SecretFile(), input.MaxFile)
	if err != nil {
		return "", err
	}
	return s.ParseSecret(string(input.Text(raw)))
}

// ParseSecret is ReadSecret for the text of the file.
func (s AzureSettings) ParseSecret(text string) (string, error) {
	secret, err := s.parseSecret(text)
	if err != nil {
		return "", fmt.Errorf("%s %w", s.SecretFile(), err)
	}
	return secret, nil
}

// savedSecret is what a file says. Only a connection string or a SAS URL has an account or an endpoint.
type savedSecret struct{ key, token, account, endpoint string }

func parseSavedSecret(text string) (f savedSecret) {
	text = strings.NewReplacer("&amp;", "&", `\u0026`, "&").Replace(text)
	fields, suffix := connectionField.FindAllStringSubmatch(text, -1), ""
	for _, field := range fields {
		switch value := strings.TrimSpace(field[2]); strings.ToLower(field[1]) {
		case "accountname":
			f.account = value
		case "accountkey":
			f.key = value
		case "sharedaccesssignature":
			f.token = strings.TrimPrefix(value, "?")
		case "blobendpoint":
			f.endpoint = value
		case "endpointsuffix":
			suffix = value
		}
	}
	switch before, query, isURL := strings.Cut(text, "?"); {
	case f.endpoint == "" && f.account != "" && suffix != "":
		f.endpoint = "https://" + f.account + ".blob." + suffix
	case fields != nil:
	case !sasSignature.MatchString(text) && !strings.Contains(text, "&"):
		f.key = text
	case isURL:
		f.endpoint, f.token = before, query
	default:
		f.token = text
	}
	return f
}

func (s AzureSettings) parseSecret(text string) (string, error) {
	// The Azure CLI prints a value in quotes, unless it is asked for TSV.
	text = strings.Trim(secretAssignment.ReplaceAllString(strings.TrimSpace(text), ""), `"'`)
	f := parseSavedSecret(text)
	if err := s.checkOrigin(f); err != nil {
		return "", err
	}
	switch wantsKey := s.KeyFile != ""; {
	case text == "":
		return "", errors.New("is empty")
	case strings.ContainsAny(text[:1], "[{"):
		return "", errors.New("has JSON: save only the value, as the Azure CLI prints it with --query and -o tsv")
	case wantsKey && f.key == "" && f.token != "":
		return "", errors.New("has a SAS token, not an account key: name it as sas_token_file")
	case wantsKey:
		key, err := base64.StdEncoding.DecodeString(f.key) // which skips the ends of wrapped lines
		if err != nil || len(key) == 0 {
			return "", errors.New("has no account key: want 88 characters of base64, or a connection string")
		}
		return base64.StdEncoding.EncodeToString(key), nil
	case f.token == "" && wholeAccountKey.MatchString(f.key):
		return "", errors.New("has an account key, not a SAS token: name it as key_file")
	}
	// A plus is part of a signature that somebody has decoded, and never a space.
	query, err := url.ParseQuery(strings.ReplaceAll(f.token, "+", "%2B"))
	if err != nil || query.Get("sig") == "" || query.Get("sv") == "" || strings.ContainsAny(f.token, " \t\n") {
		return "", errors.New("has no whole SAS token: want one line with sv= and sig=, or a SAS URL")
	}
	return query.Encode(), nil
}

// checkOrigin refuses a secret of another account or cloud, which the store would only call wrong. Beside a
// configured endpoint, the file's may be another name of the same server.
func (s AzureSettings) checkOrigin(f savedSecret) error {
	at, err := url.Parse(f.endpoint)
	if err != nil {
		return errors.New("has a malformed URL")
	}
	account, _, inCloud := strings.Cut(at.Hostname(), ".blob.core.")
	if inCloud {
		f.account = cmp.Or(f.account, account)
	}
	switch {
	case HoldsAzureSecret(f.account):
		return errors.New("has a connection string without semicolons")
	case f.account != "" && f.account != s.Account:
		return fmt.Errorf("is for the account %q, not %q", f.account, s.Account)
	case at.Host != "" && s.Endpoint == "" && s.ServiceURL() != "https://"+at.Host:
		return fmt.Errorf("is for the server %s: set azure.endpoint", at.Host)
	}
	return nil
}

// SASValidity returns the dates of a SAS token. Either is zero if the token lacks it, as with a stored access
// policy. A user delegation token also ends with its key.
func SASValidity(token string) (start, end time.Time) {
	query, _ := url.ParseQuery(token)
	date := func(field string) time.Time {
		// The forms of learn.microsoft.com/rest/api/storageservices/formatting-datetime-values.
		for _, clock := range []string{"T15:04:05Z07:00", "T15:04Z07:00", "T15:04:05", "T15:04", ""} {
			if at, err := time.Parse(time.DateOnly+clock, query.Get(field)); err == nil {
				return at.UTC()
			}
		}
		return time.Time{}
	}
	end = date("se")
	if key := date("ske"); !key.IsZero() && key.Before(end) {
		end = key
	}
	return date("st"), end
}
