package store_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/storetest"
)

// TestGarage runs the conformance suite on Garage, without naming its region.
func TestGarage(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	cfg := lab.StartGarage(t, "127.0.0.1").StoreConfig()
	opened := 0
	fresh := func(t *testing.T) store.Store {
		own := cfg
		opened++
		own.URL = fmt.Sprintf("%s/%d", cfg.URL, opened)
		return open(t, own)
	}
	needConditions := []string{"Exclusive", "ExclusiveRace", "Swap", "SwapRace", "Missing", "OddKeys", "Errors"}
	storetest.Run(t, fresh, storetest.Options{Skip: needConditions})
	if got := probe(t, fresh(t)); !strings.HasPrefix(got, "exclusive create NO") {
		t.Errorf("Probe: got %q, although Garage ignores conditions", got)
	}
	wrongSecret, wrongID := cfg, cfg
	wrongSecret.S3.SecretAccessKey, wrongID.S3.AccessKeyID = "wrong", "GK"+strings.Repeat("c", 24)
	for _, wrong := range []store.Config{wrongSecret, wrongID} {
		_, err := open(t, wrong).Head(t.Context(), "a")
		wantKind(t, err, store.BadCredentials, "Forbidden")
	}
}

// regionalServer has one empty object, and refuses signatures for any other region than "garage".
func regionalServer(t *testing.T, refusal string) store.Config {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.Header.Get("Authorization")+r.URL.Query().Get("X-Amz-Credential"), "/garage/s3/") {
			w.Header().Set("Etag", `"1"`)
			return
		}
		w.Header().Set("Content-Type", "application/xml")
		w.WriteHeader(http.StatusBadRequest)
		_, _ = w.Write([]byte(`<?xml version="1.0" encoding="UTF-8"?><Error>` + refusal + `</Error>`))
	}))
	t.Cleanup(s.Close)
	return store.Config{
		URL: "s3://backups/a", S3: store.S3Options{Endpoint: s.URL, AccessKeyID: "id", SecretAccessKey: "secret"},
	}
}

func TestRegionOfRefusal(t *testing.T) {
	t.Parallel()
	const code = "<Code>AuthorizationHeaderMalformed</Code>"
	for _, refusal := range []string{
		code + "<Message>unexpected scope</Message><Region>garage</Region>",
		code + "<Message>the region &#34;us-east-1&#34; is wrong; expecting &#34;garage&#34;</Message>",
	} {
		cfg := regionalServer(t, refusal)
		cfg.S3.Attempts = 1 // as for the audit log
		if _, err := open(t, cfg).Head(t.Context(), "a"); err != nil {
			t.Errorf("Head: %v", err)
		}
		if _, err := open(t, cfg).Put(t.Context(), "a", src([]byte("x")), store.PutOptions{}); err != nil {
			t.Errorf("Put: %v", err)
		}
		links, err := cfg.LinksTo(t.Context(), []string{"a"}, time.Hour)
		if err != nil || !strings.Contains(links["a"], "%2Fgarage%2Fs3") {
			t.Errorf("LinksTo: %v, %v", links, err)
		}
		cfg.S3.Region = "eu-west-1"
		_, err = open(t, cfg).Head(t.Context(), "a")
		if hint := store.HintFor(err); !strings.HasSuffix(hint.String(), "to garage") {
			t.Errorf("with a configured region: %v; hint: %s", err, hint)
		}
	}
	other := regionalServer(t, "<Code>InvalidRequest</Code><Region>garage</Region>")
	_, err := open(t, other).Head(t.Context(), "a")
	wantKind(t, err, store.Invalid, "InvalidRequest")
}

// Garage sends some documents without any header that tells what they are.
func TestAnswerByContent(t *testing.T) {
	t.Parallel()
	const declaration = `<?xml version="1.0" encoding="UTF-8"?>`
	for body, isS3 := range map[string]bool{
		declaration + `<ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/"></ListBucketResult>`: true,
		"\n<ListBucketResult></ListBucketResult>":                                                             true,
		declaration + `<html xmlns="http://www.w3.org/1999/xhtml"></html>`:                                    false,
		"Please log in": false,
	} {
		cfg := regionalServer(t, "")
		cfg.S3.Endpoint = impostor(t, http.StatusOK, map[string]string{"Content-Type": ""}, body)
		var failed error
		for _, err := range open(t, cfg).List(t.Context(), "", "") {
			failed = err
		}
		if isS3 && failed != nil || !isS3 && store.KindOf(failed) != store.NotS3 {
			t.Errorf("%s: %v", body, failed)
		}
	}
}

// Garage lists nothing if start-after sorts before the prefix. It also gives the checksum of an object's
// parts like one of the whole.
func TestAnswersOfGarage(t *testing.T) {
	t.Parallel()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Etag", `"1-2"`)
		w.Header().Set("X-Amz-Checksum-Sha256", strings.Repeat("B", 42)+"A=")
		q, contents := r.URL.Query(), "<Contents><Key>a/day/1</Key></Contents>"
		if q.Has("start-after") && q.Get("start-after") < q.Get("prefix") {
			contents = ""
		}
		_, _ = w.Write([]byte("<ListBucketResult>" + contents + "</ListBucketResult>"))
	}))
	t.Cleanup(s.Close)
	cfg := regionalServer(t, "")
	cfg.S3.Endpoint = s.URL
	st, listed := open(t, cfg), 0
	for _, err := range st.List(t.Context(), "day/", "before") {
		if listed++; err != nil {
			t.Fatal(err)
		}
	}
	info, err := st.Head(t.Context(), "day/1")
	if listed != 1 || err != nil || info.SHA256 != [32]byte{} {
		t.Errorf("listed %d of 1; the SHA-256 is %x, want none: %v", listed, info.SHA256, err)
	}
}
