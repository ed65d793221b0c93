package lab

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
)

// Watch returns a plain-HTTP endpoint that shows each request to seen, and passes it on to the server.
func (s *S3) Watch(seen func(*http.Request)) string {
	backend, err := url.Parse(s.Endpoint)
	if err != nil {
		s.t.Fatalf("watch the S3 server: %v", err)
	}
	front := httptest.NewServer(&httputil.ReverseProxy{
		Transport: s.client.Transport,
		ModifyResponse: func(r *http.Response) error {
			r.Body = countedBody{r.Body, &s.Watched}
			return nil
		},
		Rewrite: func(r *httputil.ProxyRequest) {
			seen(r.In)
			r.SetURL(backend)
			r.Out.Host = r.In.Host // part of the signature
		},
	})
	s.t.Cleanup(front.Close)
	return front.URL
}

type countedBody struct {
	io.ReadCloser
	bytes *atomic.Int64
}

func (b countedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.bytes.Add(int64(n))
	return n, err
}
