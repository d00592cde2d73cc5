package control

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func dnsView(t *testing.T, provider string, more ...state.Object) state.View {
	cluster := &state.Cluster{ID: "c"}
	cluster.Spec.Labels = map[string]string{state.LabelDNSProvider: provider}
	secret := &state.Secret{ID: "s", Spec: swarm.SecretSpec{Data: []byte("0123456789012345678901234567890123456789\n")}}
	secret.Spec.Name = "token"
	store, batch := state.New(), state.Batch{}
	for _, o := range append(more, cluster, secret) {
		batch.Ops = append(batch.Ops, state.Op{Action: state.Create, Object: o})
	}
	if err := store.Apply(1, batch); err != nil {
		t.Fatal(err)
	}
	return store.View()
}

func TestDNSProvider(t *testing.T) {
	v, shop := dnsView(t, ""), siteService("shop", "shop.test:80,dns")
	for text, want := range map[string]string{
		"":                          "",
		"cloudflare:token":          "",
		"https://api.test/v4:token": "",
		"http://api.test/v4:token":  "https://",
		"cloudflare:none":           "does not exist",
		"cloudflare":                "cloudflare:SECRET",
		"route53:token":             "cloudflare:SECRET",
		"ns.test:0:token":           "cloudflare:SECRET",
		"ns.test:token":             "tsig-keygen",
		"[2001:db8::1]:54:token":    "tsig-keygen",
		"2001:db8::1:token":         "tsig-keygen",
	} {
		wantRefusal(t, text, checkDNSProvider(v, map[string]string{state.LabelDNSProvider: text}), want)
	}
	wantRefusal(t, "no provider", checkSites(v, shop, false), "--dns-provider")
	wantRefusal(t, "unused secret", contentInUse(v, v.SecretByName("token")), "")

	v = dnsView(t, "cloudflare:token", shop)
	wantRefusal(t, "site", checkSites(v, shop, false), "")
	wantRefusal(t, "removal", checkDNSProvider(v, nil), "remove its option dns")
	wantRefusal(t, "secret", contentInUse(v, v.SecretByName("token")), "DNS provider")
	wantRefusal(t, "rotation", checkRotatedDNSSecret(v, v.SecretByName("token"), []byte("TOKEN=x")), "API token")
}
