package snapshot

import (
	"errors"
	"strings"
	"testing"
)

func TestSettingsAsInEnvFiles(t *testing.T) {
	for line, want := range map[string]string{
		`region="eu-1"`:                   "eu-1",
		`region = 'eu-1'  # Frankfurt`:    "eu-1",
		"region=eu-1\t#Frankfurt\r":       "eu-1",
		`export region="eu-1" # "Berlin"`: "eu-1",
		`prefix=`:                         "",
		`prefix="" # none`:                "",
		`prefix= # none`:                  "",
		`directory="/mnt/a # b"`:          "/mnt/a # b",
		`directory=/mnt/a # the NAS`:      "/mnt/a",
		// Stored files rely on these values being taken literally.
		`directory=/mnt/disk #2`:       "/mnt/disk #2",
		`secret-access-key=a#b`:        "a#b",
		`secret-access-key=#a`:         "#a",
		`secret-access-key=my pass #1`: "my pass #1",
		`secret-access-key=$a\n${b}=`:  `$a\n${b}=`,
		`secret-access-key="a'b`:       `"a'b`,
		`secret-access-key="a"b`:       `"a"b`,
	} {
		set, err := parseSettings([]byte(line + "\n"))
		name, _, _ := strings.Cut(strings.TrimPrefix(line, "export "), "=")
		if got := set[strings.TrimSpace(name)]; got != want || err != nil {
			t.Errorf("%s: got %q, %v, want %q", line, got, err, want)
		}
	}
}

func TestKeyOfFile(t *testing.T) {
	key := strings.TrimSpace(strings.TrimPrefix(otherKey, "key="))
	plain, err := ParseOffSite([]byte(otherKey + "directory=/a"))
	check(t, err)
	o, err := ParseOffSite([]byte("export key=\"" + key + "\" # keep it\r\nexport directory='/a'\r\n"))
	if err != nil || o.Fingerprint() != plain.Fingerprint() {
		t.Errorf("quotes change the store: %v", err)
	}
	_, err = ParseOffSite([]byte("directory=/a\nkey=" + key[1:]))
	if !errors.Is(err, ErrKey) || strings.Contains(err.Error(), "openssl") {
		t.Errorf("a key that was cut: %v", err)
	}
}
