package state

import (
	"maps"
	"strings"
	"testing"
	"time"
)

func TestWebhookCheck(t *testing.T) {
	for address, want := range map[string]string{
		"https://example.com/token":          "",
		"http://:token@[::1]:8080/topic?a=b": "",
		"":                                   "is empty",
		"example.com/token":                  "does not begin with",
		"file:///token":                      "does not begin with",
		"https:///token":                     "has no host",
		"https://example.com:99999/token":    "has a port",
		"https://example.com:token/":         "is not a URL",
		"https://example.com/token\nhttps://example.com/b":    "several lines",
		"https://example.com/" + strings.Repeat("token", 500): "is longer",
	} {
		err := (&Webhook{Name: "ops", URL: address, Type: WebhookJSON, Grace: time.Second}).Check()
		if (err == nil) != (want == "") ||
			(err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "token"))) {
			t.Errorf("%.40q: %v, want %q and nothing of the address", address, err, want)
		}
	}
}

func FuzzParseSecretEnv(f *testing.F) {
	for _, seed := range []string{"", "A=a", "B=b, A=/run/a", "A=a,A=b", "A", "=a", "1=a", "A=a=b,"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, value string) {
		got, err := ParseSecretEnv(value)
		if err != nil {
			return
		}
		if again, err := ParseSecretEnv(FormatSecretEnv(got)); err != nil || !maps.Equal(got, again) {
			t.Errorf("%q is %v, and then %v, %v", value, got, again, err)
		}
	})
}
