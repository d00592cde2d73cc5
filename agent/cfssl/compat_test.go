package cfssl_test

import (
	"testing"

	"github.com/meshswarm/meshswarm/agent/cfssl"
)

// A program for version 0.1 can still check a URL.
func TestOldNames(t *testing.T) {
	for url, valid := range map[string]bool{"https://ca.test/sign": true, "http://ca.test": false, "https://": false} {
		if err := cfssl.CheckURL(url); (err == nil) != valid {
			t.Errorf("%s: %v", url, err)
		}
	}
}
