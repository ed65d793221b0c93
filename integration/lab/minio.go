package lab

import (
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// minio makes the command of a MinIO server on addr, with the same bucket, accounts and certificates as
// versitygw.
func (s *S3) minio(opts S3Options, addr string) {
	s.t.Helper()
	RequireSystem(s.t)
	certs := filepath.Join(opts.Dir, "certs")
	s.cmd = []string{Tool(s.t, "minio"), "server", "--quiet", "--address", addr, "--certs-dir", certs, s.Dir}
	s.health = "/minio/health/live"
	if err := os.MkdirAll(certs, 0o700); err != nil {
		s.t.Fatalf("start MinIO: %v", err)
	}
	if opts.PlainHTTP {
		return
	}
	pair := s.CA.IssueFor(s.t, "s3", time.Now().Add(Valid), opts.Host)
	for from, to := range map[string]string{pair.Cert: "public.crt", pair.Key: "private.key"} {
		text, err := os.ReadFile(from)
		if err == nil {
			err = os.WriteFile(filepath.Join(certs, to), text, 0o600)
		}
		if err != nil {
			s.t.Fatalf("start MinIO: %v", err)
		}
	}
	s.Endpoint = "https://" + addr
}

// SetQuota limits the bucket of a MinIO server to so many bytes; 0 ends the limit. An object of at least that
// size is refused at once. The rest is counted by a scanner that runs now and then.
func (s *S3) SetQuota(bytes int64) {
	s.t.Helper()
	s.must(http.MethodPut, "minio/admin/v3/set-bucket-quota?bucket="+s.Bucket,
		fmt.Sprintf(`{"quota":%d,"size":%d,"quotatype":"hard"}`, bytes, bytes))
}

// Session are credentials that a MinIO server gives for an hour, with their token.
func (s *S3) Session() (access, secret, token string) { return s.SessionUnder("") }

// SessionUnder is a Session with only the rights of an identity policy of at most 2 KiB.
func (s *S3) SessionUnder(policy string) (access, secret, token string) {
	s.t.Helper()
	Eventually(s.t, 2*time.Minute, "MinIO gives a session", func() (err error) {
		access, secret, token, err = s.assumeRole(policy)
		return err // right after its start it knows no accounts yet
	})
	s.secrets.Store(access, secret)
	return access, secret, token
}

func (s *S3) assumeRole(policy string) (access, secret, token string, err error) {
	form := url.Values{"Action": {"AssumeRole"}, "Version": {"2011-06-15"}, "Policy": {policy}}.Encode()
	req, err := http.NewRequestWithContext(s.t.Context(), http.MethodPost, s.Endpoint+"/",
		strings.NewReader(form))
	if err != nil {
		return "", "", "", err
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	signFor("sts", req, []byte(form), s.Access, s.Secret, time.Now())
	resp, err := s.client.Do(req)
	if err != nil {
		return "", "", "", err
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	if err != nil {
		return "", "", "", fmt.Errorf("HTTP %d: %s: %w", resp.StatusCode, text, err)
	}
	if resp.StatusCode != http.StatusOK {
		return "", "", "", fmt.Errorf("HTTP %d: %s", resp.StatusCode, text)
	}
	var answer struct {
		Access string `xml:"AssumeRoleResult>Credentials>AccessKeyId"`
		Secret string `xml:"AssumeRoleResult>Credentials>SecretAccessKey"`
		Token  string `xml:"AssumeRoleResult>Credentials>SessionToken"`
	}
	err = xml.Unmarshal(text, &answer)
	return answer.Access, answer.Secret, answer.Token, err
}

// PutWithOwnKey stores an object that a MinIO server encrypts with the caller's key (SSE-C), and gives to
// nobody who does not send it.
func (s *S3) PutWithOwnKey(key string, body []byte) {
	s.t.Helper()
	secret := sha256.Sum256([]byte(key))
	sum := md5.Sum(secret[:])
	const header = "X-Amz-Server-Side-Encryption-Customer-"
	code, answer := s.Do(http.MethodPut, s.Bucket+"/"+key, http.Header{
		header + "Algorithm": {"AES256"},
		header + "Key":       {base64.StdEncoding.EncodeToString(secret[:])},
		header + "Key-Md5":   {base64.StdEncoding.EncodeToString(sum[:])},
	}, body)
	if code != http.StatusOK {
		s.t.Fatalf("PUT %s with an own key: %d %s", key, code, answer)
	}
}
