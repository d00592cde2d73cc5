package apiserver

import (
	"log/slog"
	"math"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/delta"
	"github.com/meshswarm/meshswarm/agent/api/delta/deltatest"
	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/agent/manager/access/keyfile/keyfiletest"
	"github.com/meshswarm/meshswarm/agent/node/uploadcache"
	"github.com/meshswarm/meshswarm/secrets"
)

func TestDeltasKeepToTheirOwner(t *testing.T) {
	t.Parallel()
	seal, err := secrets.NewSealer(make([]byte, secrets.SealKeySize))
	if err != nil {
		t.Fatal(err)
	}
	cache := uploadcache.New(uploadcache.Config{
		Dir: t.TempDir(), Seal: seal, Logger: slog.New(slog.DiscardHandler),
		Room: func() int64 { return math.MaxInt64 }, LacksStack: func(string) bool { return false },
	})

	builder := &imageEngine{}
	engine, n := startEngine(t, builder), usersNode(t, newFakeCluster(t))
	builder.addr = engine.DaemonHost()
	_, c := start(t, Config{Node: n, Engine: engine, StackBuilder: builder, Member: memberWith(Member{Uploads: cache})})
	admin := addUser(t, socketOf(c), n, access.Rights{Name: "root", Role: access.Admin})
	ci := addUser(t, socketOf(c), n, deployerOf("shop"))

	const build = "POST /build?t=meshswarm.alt/shop/web.alt"
	files := deltatest.NewProject(2, 200) // a refusal must not find the client still sending
	deltaOf := func(p deltatest.Project, stack string, base delta.Index) string {
		var sent strings.Builder
		archive := deltatest.Archive(p.Tar(time.Unix(1, 0)))
		if err := delta.Encode(&sent, delta.Key{Stack: stack}, archive, base); err != nil {
			t.Fatal(err)
		}
		return sent.String()
	}
	indexOf := func(user userClient) delta.Index {
		code, answer := user.do(t, api.RouteUploadIndex.String()+"?stack=shop", "")
		index, err := delta.ParseIndex([]byte(answer))
		if code != http.StatusOK || err != nil {
			t.Fatalf("get the index: %d, %v", code, err)
		}
		return index
	}

	admin.do(t, build, deltaOf(files, "shop", nil))
	builder.changed()
	ofAdmin := indexOf(admin)
	if got := indexOf(ci); len(ofAdmin) == 0 || len(got) > 0 {
		t.Fatalf("the admin's upload has %d chunks, of which the deployer sees %d", len(ofAdmin), len(got))
	}
	ci.want(t, api.RouteUploadIndex.String()+"?stack=blog", http.StatusForbidden, "for admins")
	ci.want(t, api.RouteUploadIndex.String(), http.StatusForbidden, "for admins")
	admin.want(t, api.RouteUploadIndex.String()+"?stack=../a", http.StatusBadRequest, "not the name of a stack")

	withKey := deltatest.Project{".env": []byte("T=" + keyfiletest.JoinToken)}
	whole := deltaOf(files, "shop", nil)
	for _, c := range []struct {
		about, request, body string
		want                 int
	}{
		{"the admin's base", build, deltaOf(files, "shop", ofAdmin), http.StatusConflict},
		{"another stack's cache", build, deltaOf(files, "blog", nil), http.StatusForbidden},
		{"another stack's image", "POST /build?t=meshswarm.alt/blog/web.alt", whole, http.StatusForbidden},
		{"no image of files", "POST /images/load", whole, http.StatusForbidden},
		{"a key of the swarm", build, deltaOf(withKey, "shop", nil), http.StatusBadRequest},
		{"more after its end", build, deltaOf(deltatest.Project{}, "shop", nil) + whole[strings.Index(whole, "}\n")+2:],
			http.StatusBadRequest},
		{"its own", build, whole, http.StatusOK},
	} {
		code, answer := ci.do(t, c.request, c.body)
		if hasArrived := builder.changed() != ""; code != c.want || hasArrived != (c.want == http.StatusOK) {
			t.Errorf("%s: got %d %s, want %d; an archive has arrived: %v", c.about, code, answer, c.want, hasArrived)
		}
	}
}
