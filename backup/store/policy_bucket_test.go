package store_test

import (
	"crypto/md5"
	"encoding/base64"
	"encoding/json"
	"encoding/xml"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
)

// TestPolicyImmutableScope checks that NothingIsReplaced covers a cluster's write-once objects, and no other.
func TestPolicyImmutableScope(t *testing.T) {
	statement := policies(t, "b")["immutable"]["Statement"].([]any)[0].(map[string]any)
	var patterns []string
	for _, resource := range statement["Resource"].([]any) {
		patterns = append(patterns, strings.NewReplacer("*", ".*", "?", ".").Replace(resource.(string)))
	}
	covered := regexp.MustCompile("^(" + strings.Join(patterns, "|") + ")$")
	for _, key := range append([]string{
		"main/kits/m1/a.json", "main/ca/1/ca.crt", "main/coordination/plans/a.json", "main2/repository.json",
		"main/coordination/verified/changes/0000000000000abc-1/m1.json", "events/coordination/recorder.json",
	}, layout...) {
		want := strings.HasPrefix(key, "main/") && !strings.HasPrefix(key, "main/coordination/")
		if covered.MatchString("arn:aws:s3:::b/lab/"+key) != want {
			t.Errorf("%s: covered is not %t", key, want)
		}
	}
}

// TestLifecycleRules checks that a server accepts the documented rules.
func TestLifecycleRules(t *testing.T) {
	lab.System(t)
	t.Parallel()
	page, err := os.ReadFile(lab.Path("docs/reference/security.md"))
	block := regexp.MustCompile("(?s)```json lifecycle\n(.*?)```").FindSubmatch(page)
	if block == nil {
		t.Fatalf("no lifecycle rules: %v", err)
	}
	servers := []lab.S3Options{{MinIO: true, Versioning: true}}
	if lab.Soaking() {
		servers = append(servers, lab.S3Options{Ceph: true, Versioning: true})
	}
	for _, server := range servers {
		s3 := lab.StartS3(t, server)
		var doc struct {
			XMLName xml.Name `xml:"LifecycleConfiguration"`
			Rules   []struct {
				ID, Status                     string
				Filter                         struct{ Prefix string }
				NoncurrentVersionExpiration    struct{ NoncurrentDays int }
				Expiration                     *struct{ ExpiredObjectDeleteMarker bool }
				AbortIncompleteMultipartUpload *struct{ DaysAfterInitiation int }
			} `xml:"Rule"`
		}
		text := strings.NewReplacer("PREFIX", "lab", "CLUSTER", "main").Replace(string(block[1]))
		if err := json.Unmarshal([]byte(text), &doc); err != nil {
			t.Fatal(err)
		}
		body, _ := xml.Marshal(doc)
		sum := md5.Sum(body)
		header := http.Header{"Content-Md5": {base64.StdEncoding.EncodeToString(sum[:])}}
		if code, answer := s3.Do("PUT", s3.Bucket+"?lifecycle=", header, body); code != http.StatusOK {
			t.Fatalf("%s: %d %s", body, code, answer)
		}
	}
}
