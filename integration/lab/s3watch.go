package lab

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
)

// Watch returns a plain-HTTP endpoint that shows each request to seen, and passes it on to the server.
func (s *S3) Watch(seen func(*http.Request)) string {
	backend, err := url.Parse(s.Endpoint)
	if err != nil {
		s.t.Fatalf("watch the S3 server: %v", err)
	}
	front := httptest.NewServer(&httputil.ReverseProxy{
		Transport: s.client.Transport,
		Rewrite: func(r *httputil.ProxyRequest) {
			seen(r.In)
			r.SetURL(backend)
			r.Out.Host = r.In.Host // part of the signature
		},
	})
	s.t.Cleanup(front.Close)
	return front.URL
}
