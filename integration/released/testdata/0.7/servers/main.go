// Command servers runs an ACME server, a DNS provider and a webhook receiver for the parts of
// scripts/release/record.sh, until it is killed. It writes the provider's token to TOKEN-FILE.
//
//	servers CERTIFICATE KEY TOKEN-FILE
package main

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"testing"

	"github.com/meshswarm/meshswarm/agent/site/acmetest"
	"github.com/meshswarm/meshswarm/agent/site/dnszone/zonetest"
)

const addr = "127.0.0.65"

// noTest implements the methods that acmetest and zonetest call.
type noTest struct{ testing.TB }

func (noTest) Helper()           {}
func (noTest) Cleanup(func())    {}
func (noTest) Fatal(args ...any) { log.Fatal(args...) }

func main() {
	zones := zonetest.NewCloudflare(noTest{}, "example.org")
	if err := os.WriteFile(os.Args[3], zones.Secret, 0o600); err != nil {
		log.Fatal(err)
	}
	api, err := url.Parse(zones.Setting(""))
	if err != nil {
		log.Fatal(err)
	}
	provider := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: api.Scheme, Host: api.Host})
	go func() { log.Fatal(http.ListenAndServe(addr+":18053", provider)) }()

	ca := acmetest.New(noTest{}, acmetest.Options{HTTPPort: 18081, TLSPort: 18443, Zones: zones.Addr})
	ca.Point("acme.example.org", addr)
	ca.Point("mail.example.org", "127.0.0.70")
	// The swarm stores the CA's address. A proxy gives it a fixed one, which no other test uses.
	directory, err := url.Parse(ca.Directory)
	if err != nil {
		log.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca.ServerPEM)
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "https", Host: directory.Host})
	proxy.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	go func() { log.Fatal(http.ListenAndServeTLS(addr+":14000", os.Args[1], os.Args[2], proxy)) }()

	log.Fatal(http.ListenAndServe(addr+":18090", http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		io.Copy(os.Stdout, r.Body)
	})))
}
