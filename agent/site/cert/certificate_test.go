package cert

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// TestCheckOwn: files are taken as editors save them, and an error names the secret to correct.
func TestCheckOwn(t *testing.T) {
	t.Parallel()
	s := newSwarm(t)
	a, _ := authorityAt(nil, "other", time.Now())
	chain, key, _ := sign(a, &state.Certificate{Host: "shop.test"}, time.Now())
	_, otherKey, _ := sign(a, &state.Certificate{Host: "shop.test"}, time.Now())
	saved := func(b []byte) []byte { return []byte("\ufeff" + strings.ReplaceAll(string(b), "\n", "\r\n")) }
	s.secret("joined", saved(chain), saved(key))
	inUTF16 := func(b []byte) []byte { return append(bytes.Join(bytes.Split(b, nil), []byte{0}), 0) }
	s.secret("utf16", []byte("\xff\xfe"), inUTF16(chain), []byte("\xff\xfe"), inUTF16(key))
	s.secret("unmarked", inUTF16(chain), inUTF16(key))
	s.secret("chain", chain)
	s.secret("other", otherKey)
	s.secret("locked", pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: []byte("x")}))
	for site, want := range map[sitespec.Site]string{
		{Cert: "joined"}:               "<nil>",
		{Cert: "utf16"}:                "<nil>",
		{Cert: "unmarked"}:             "secret unmarked is not in PEM: it is in UTF-16 without",
		{Cert: "chain"}:                "secret chain has no key",
		{Cert: "chain", Key: "other"}:  "secrets chain and other: private key does not match",
		{Cert: "chain", Key: "locked"}: "secret locked: the key has a passphrase",
	} {
		site.Host = "shop.test"
		if err := CheckOwn(s.store.View(), site, time.Now()); !strings.HasPrefix(fmt.Sprint(err), want) {
			t.Errorf("%+v: got %v, want %q", site, err, want)
		}
	}
}
