package main

import (
	"crypto/md5"
	"encoding/base64"
	"maps"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"etcd-steward/integration/lab"
)

// archiving imitates Glacier for the keys that match: listings have the class, HEAD works, and GET does not.
func archiving(pattern string, next http.Handler) http.Handler {
	return withholding(pattern, refusing("403", "InvalidObjectState"), retrieved(pattern, next), "GET")
}

// retrieved imitates archived objects with a temporary copy, which keep their class.
func retrieved(pattern string, next http.Handler) http.Handler {
	keys, entry := regexp.MustCompile(pattern), regexp.MustCompile(`(?s)<Contents>.*?</Contents>`)
	return editing(next, func(w http.ResponseWriter, r *http.Request, got *httptest.ResponseRecorder) bool {
		if !r.URL.Query().Has("list-type") {
			return false
		}
		answering("200", http.Header{"Content-Type": {"application/xml"}},
			entry.ReplaceAllStringFunc(got.Body.String(), func(e string) string {
				if keys.MatchString(e) {
					return strings.Replace(e, "STANDARD", "GLACIER", 1)
				}
				return e
			})).ServeHTTP(w, r)
		return true
	})
}

// disablingKey imitates a disabled KMS key of the objects that match.
func disablingKey(pattern string, next http.Handler) http.Handler {
	return withholding(pattern, refusing("400", "KMS.DisabledException"), next, "GET", "HEAD")
}

// withholding refuses requests for existing objects.
func withholding(pattern string, refuse, next http.Handler, methods ...string) http.Handler {
	keys := regexp.MustCompile(pattern)
	return editing(next, func(w http.ResponseWriter, r *http.Request, got *httptest.ResponseRecorder) bool {
		if got.Code/100 != 2 || !slices.Contains(methods, r.Method) || !keys.MatchString(r.URL.Path) {
			return false
		}
		refuse.ServeHTTP(w, r)
		return true
	})
}

// editing passes an answer on, unless replace reports that it has written another.
func editing(next http.Handler,
	replace func(http.ResponseWriter, *http.Request, *httptest.ResponseRecorder) bool,
) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		got := httptest.NewRecorder()
		next.ServeHTTP(got, r)
		if !replace(w, r, got) {
			answering(strconv.Itoa(got.Code), got.Header(), got.Body.String()).ServeHTTP(w, r)
		}
	})
}

// demandingKey imitates a policy that denies writes without this KMS key.
func demandingKey(key string, next http.Handler) http.Handler {
	const header = "X-Amz-Server-Side-Encryption"
	return when(func(r *http.Request) bool {
		return r.Method == http.MethodPut &&
			(r.Header.Get(header) != "aws:kms" || r.Header.Get(header+"-Aws-Kms-Key-Id") != key)
	}, refusing("403", "AccessDenied"), next)
}

// TestOldestVersions recovers backups on MinIO that locked versions and delete markers hide.
func TestOldestVersions(t *testing.T) {
	lab.System(t)
	s3 := lab.StartS3(t, lab.S3Options{MinIO: true, ObjectLock: true})
	cmds := maps.Clone(commands)
	cmds["etcd"] = etcdFor(t)
	// bucket PUT|DELETE PATTERN|KEY: stores locked garbage, or a delete marker.
	// bucket NONE PATTERN: checks that no key matches.
	cmds["bucket"] = func(ts *testscript.TestScript, _ bool, args []string) {
		keys := map[string]bool{}
		all, _ := s3.Versions("lab/")
		for _, v := range all {
			if regexp.MustCompile(args[1]).MatchString(v.Key) {
				keys[v.Key] = true
			}
		}
		if args[0] == "NONE" {
			if len(keys) > 0 {
				ts.Fatalf("unexpected objects: %v", keys)
			}
			return
		}
		if len(keys) == 0 {
			keys[args[1]] = true
		}
		for key := range keys {
			var body []byte
			header := http.Header{}
			if args[0] == http.MethodPut {
				body = []byte(strings.Repeat("garbage", 100))
				sum := md5.Sum(body)
				header.Set("Content-Md5", base64.StdEncoding.EncodeToString(sum[:]))
				header.Set("X-Amz-Object-Lock-Mode", "COMPLIANCE")
				header.Set("X-Amz-Object-Lock-Retain-Until-Date", time.Now().Add(time.Hour).UTC().Format(time.RFC3339))
			}
			if code, answer := s3.Do(args[0], s3.Bucket+"/"+key, header, body); code/100 != 2 {
				ts.Fatalf("%s %s: %d %s", args[0], key, code, answer)
			}
		}
	}
	env := map[string]string{
		"STEWARD_S3_ENDPOINT": s3.Endpoint, "STEWARD_S3_CA_FILE": s3.CA.File, "ETCDCTL": lab.Tool(t, "etcdctl"),
		"AWS_ACCESS_KEY_ID": s3.Access, "AWS_SECRET_ACCESS_KEY": s3.Secret, "AWS_EC2_METADATA_DISABLED": "true",
	}
	testscript.Run(t, testscript.Params{
		Dir: "testdata/minio", RequireExplicitExec: true, Cmds: cmds,
		Setup: func(e *testscript.Env) error { return prepare(e, env) },
	})
}
