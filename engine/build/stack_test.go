package build

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"
	"github.com/google/go-containerregistry/pkg/registry"

	"github.com/meshswarm/meshswarm/engine/imagestore"
)

const (
	forShop   = "stack=shop&t=meshswarm.alt/shop/web.alt:1"
	forShopEU = "stack=shop_eu&t=meshswarm.alt/shop_eu/web.alt:1"
)

// privateRegistry returns the address of a registry that wants the password "p", and the login for it as an option.
func privateRegistry(t *testing.T) (host, logins string) {
	open := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != "p" {
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		open.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	logins = fmt.Sprintf(`&logins={%q: {"username": "u", "password": "p"}}`, server.URL)
	return strings.TrimPrefix(server.URL, "http://"), logins
}

// withFile builds an image that has one file, and returns its ID.
func (n *node) withFile(query, file string) string {
	n.Helper()
	return n.must(query, "Dockerfile=FROM scratch\nCOPY "+file+" /", file+"=x").id
}

func TestStackTags(t *testing.T) {
	n := newNode(t)
	for tags, allowed := range map[string]bool{
		"&t=meshswarm.alt/shop/web.alt":    true,
		"":                                 false,
		"&t=postgres:15":                   false,
		"&t=shop/web":                      false,
		"&t=meshswarm.alt/shop_eu/web.alt": false,
		"&t=shared.meshswarm.alt/web.alt":  false,
		"&t=meshswarm.alt/shop/web.alt&t=meshswarm.alt/x/web.alt": false,
	} {
		if r := n.try("stack=shop"+tags, "Dockerfile=FROM scratch\nUSER 1"); (r.id != "") != allowed {
			t.Errorf("%q: %+v", tags, r)
		}
	}
}

func TestStackFindsOnlyItsImages(t *testing.T) {
	n := newNode(t)
	host, _ := privateRegistry(t)
	admins := n.withFile("t="+host+"/admins", "admins")
	n.withFile("stack=shop_eu&t=meshswarm.alt/shop_eu/"+strings.Replace(host, ":", "_", 1)+"/eu.alt", "eu")
	n.withFile("stack=shop_eu&t=meshswarm.alt/shop_eu/base.alt", "eu")
	n.withFile("stack=shop&t=meshswarm.alt/shop/base.alt", "own")
	n.withFile("t=shared.meshswarm.alt/tools.alt:1", "shared")
	ways := map[string]func(name string) []string{
		"FROM": func(name string) []string { return []string{"Dockerfile=FROM " + name} },
		"ARG":  func(name string) []string { return []string{"Dockerfile=ARG B=" + name + "\nFROM $B"} },
		"COPY": func(name string) []string { return []string{"Dockerfile=FROM scratch\nCOPY --from=" + name + " / /"} },
		"bind": func(name string) []string {
			return []string{"Dockerfile=FROM scratch\nRUN --mount=from=" + name + ",target=/m write a"}
		},
		"cache": func(name string) []string {
			return []string{"Dockerfile=FROM scratch\nRUN --mount=type=cache,from=" + name + ",target=/m write a"}
		},
		"ONBUILD": func(name string) []string {
			return []string{"Dockerfile=FROM scratch AS a\nONBUILD COPY --from=" + name + " / /\nFROM a"}
		},
		"context": func(name string) []string { return []string{"Dockerfile=FROM c", "image:c|ref=" + name} },
	}
	for name, allowed := range map[string]bool{
		"base": true, "meshswarm.alt/shop/base.alt": true, "tools:1": true, "docker.io/library/tools:1": true,
		"shared.meshswarm.alt/tools.alt:1": true,

		host + "/admins": false, host + "/eu": false, host + "/admins@" + admins: false,
		admins: false, strings.TrimPrefix(admins, "sha256:"): false,
		"meshswarm.alt/shop_eu/base.alt": false, "MESHSWARM.alt/shop_eu/base.alt": false,
		"meshswarm.alt/shop/base.alt@" + admins: false, "shared.meshswarm.alt/tools.alt@" + admins: false,
	} {
		for way, entries := range ways {
			if r := n.try(forShop, entries(name)...); (r.id != "") != allowed {
				t.Errorf("%s by %s: %+v", name, way, r)
			}
		}
	}
	r := n.try(forShop, "Dockerfile=\nFROM "+host+"/admins")
	if !strings.HasPrefix(r.err, "Dockerfile:2: ") || !strings.Contains(r.err, "meshswarm image share") {
		t.Errorf("the refusal has no line or no remedy: %s", r.err)
	}
}

func TestStackIsNotItsOwnBase(t *testing.T) {
	n := newNode(t)
	n.withFile("t=shared.meshswarm.alt/web.alt:1", "base")
	const file = "Dockerfile=FROM web:1\nRUN write a"
	same(t, "the second build", n.must(forShop, file).id, n.must(forShop, file).id)
}

func TestStackHasItsOwnCache(t *testing.T) {
	n := newNode(t)
	const file = "Dockerfile=FROM scratch\nRUN --mount=type=cache,target=/c write a"
	for i, c := range []struct {
		query, cache string
		runs         int
	}{
		{"q=0", "", 1}, {forShop, "shop", 1}, {forShopEU, "shop_eu", 1}, {forShop, "", 0}, {"q=0", "", 0},
		{forShop + "&cache=ci", "ci", 1}, {forShopEU + "&cache=ci", "", 0}, {forShopEU + "&cache=other", "other", 1},
	} {
		n.must(c.query, file)
		if len(n.runs) != c.runs || (c.runs > 0 && n.runs[0].Cache != c.cache) {
			t.Errorf("build %d has run %+v", i, n.runs)
		}
		n.ran()
	}
}

func TestStackPullsWithoutNames(t *testing.T) {
	n := newNode(t)
	host, logins := privateRegistry(t)
	base := host + "/base:1"
	n.withFile("t="+base, "pushed")
	ref, err := reference.ParseNormalizedNamed(base)
	if err != nil {
		t.Fatal(err)
	}
	var o imagestore.PullOptions
	o.Auth.Username, o.Auth.Password = "u", "p"
	if err := n.cfg.Images.Push(t.Context(), ref.(reference.NamedTagged), o, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := n.cfg.Images.Remove(base, false); err != nil {
		t.Fatal(err)
	}
	n.withFile("t="+base, "admins")

	file := "Dockerfile=FROM " + base + "\nUSER 1"
	same(t, "files with the login", n.files(n.must(forShop+logins, file).id), []string{"pushed"})
	same(t, "files of the admin's tag", n.files(base), []string{"admins"})
	same(t, "listed images", len(n.cfg.Images.List()), 2)
	n.must(forShop, file)
	for _, query := range []string{forShopEU, forShop + "&pull=1"} {
		if r := n.try(query, file); r.id != "" {
			t.Errorf("%s has got the image without a login", query)
		}
	}
}

// outerNode is another node's store as an Outer.
type outerNode struct {
	*node
	saves, loads int
}

func (o *outerNode) ImageInspect(
	_ context.Context, name string, _ ...client.ImageInspectOption,
) (image.InspectResponse, error) {
	i, err := o.cfg.Images.Get(name)
	return image.InspectResponse{ID: i.ID.String()}, err
}

func (o *outerNode) ImageSave(ctx context.Context, ids []string, _ ...client.ImageSaveOption) (io.ReadCloser, error) {
	o.saves++
	var saved bytes.Buffer
	return io.NopCloser(&saved), o.cfg.Images.Save(ctx, &saved, ids)
}

func (o *outerNode) ImageLoad(
	ctx context.Context, r io.Reader, _ ...client.ImageLoadOption,
) (image.LoadResponse, error) {
	o.loads++
	_, err := o.cfg.Images.Load(ctx, r, nil)
	return image.LoadResponse{Body: http.NoBody}, err
}

func (o *outerNode) ImageTag(_ context.Context, id, name string) error {
	return o.cfg.Images.Tag(id, name)
}

func TestBuildForOuterEngine(t *testing.T) {
	n, outer := newNode(t), &outerNode{node: newNode(t)}
	n.cfg.Outer = outer
	outer.withFile("t=shared.meshswarm.alt/base.alt:1", "first")
	const file = "Dockerfile=FROM base:1\nRUN write a"
	same(t, "the second build", n.must(forShop, file).id, n.must(forShop, file).id)
	same(t, "saves and loads", []int{outer.saves, outer.loads}, []int{1, 1})
	same(t, "files", outer.files("meshswarm.alt/shop/web.alt:1"), []string{"a", "first"})
	same(t, "images that are no cache", len(n.cfg.Images.List()), 0)

	outer.withFile("t=shared.meshswarm.alt/base.alt:1", "second")
	n.must(forShop, file)
	same(t, "files", outer.files("meshswarm.alt/shop/web.alt:1"), []string{"a", "second"})
	if r := n.try(forShopEU, "Dockerfile=FROM meshswarm.alt/shop/web.alt:1"); r.id != "" {
		t.Error("another stack has got the image")
	}
}
