package image

import "testing"

func TestRegistryKey(t *testing.T) {
	for server, want := range map[string]string{
		"":                              dockerHub,
		"docker.io":                     dockerHub,
		"registry-1.docker.io":          dockerHub,
		dockerHub:                       dockerHub,
		"example.org":                   "example.org",
		"example.org:5000/team":         "example.org:5000",
		"https://example.org:5000/v2/":  "example.org:5000",
		"http://[2001:db8::1]:5000/v2/": "[2001:db8::1]:5000",
	} {
		if got := registryKey(server); got != want {
			t.Errorf("the key for %q is %q, want %q", server, got, want)
		}
	}
}
