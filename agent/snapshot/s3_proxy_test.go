package snapshot

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestKeptProxy(t *testing.T) {
	UseProxy("http://kept.test:3128", ".corp")
	defer UseProxy("", "")
	for store, want := range map[string]bool{
		"https://s3.test": true, "https://s3.corp": false, "http://s3.test": false,
	} {
		got, err := s3Client.Transport.(*http.Transport).Proxy(httptest.NewRequest("GET", store, nil))
		if isKept := got != nil && got.Host == "kept.test:3128"; err != nil || isKept != want {
			t.Errorf("%s: %v, %v", store, got, err)
		}
	}
}
