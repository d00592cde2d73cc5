package apiserver

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager/access"
)

func TestRefusalsAreForThoseWhoReadLogs(t *testing.T) {
	t.Parallel()
	fc := newFakeCluster(t)
	n := usersNode(t, fc)
	refused := api.RefusedDestination{Host: "a.example", Port: 443, Protocol: "tcp", Count: 2, Last: time.Unix(9, 0)}
	_, c := start(t, Config{Node: n, Member: memberWith(Member{
		Refusals: func(string) []api.RefusedDestination { return []api.RefusedDestination{refused} },
	})})
	create(t, c, stackSpec("shop", "web", withEgress("none")))
	create(t, c, stackSpec("shop", "open"))
	withEntry := refused
	withEntry.Entry = "a.example:443"
	for service, want := range map[string]api.Egress{
		"shop_web":  {List: "none", Refused: []api.RefusedDestination{withEntry}, Unanswered: []string{"node2"}},
		"shop_open": {},
	} {
		got, err := api.New(c).Egress(t.Context(), service)
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Errorf("%s: %v\n%s", service, err, diff)
		}
	}
	for name, user := range map[string]struct {
		rights access.Rights
		want   int
	}{
		"own":    {deployerOf("shop"), http.StatusOK},
		"other":  {deployerOf("bank"), http.StatusNotFound},
		"reader": {access.Rights{Role: access.Viewer, Logs: true}, http.StatusOK},
		"viewer": {access.Rights{Role: access.Viewer}, http.StatusForbidden},
	} {
		user.rights.Name = name
		code, answer := addUser(t, socketOf(c), n, user.rights).do(t, "GET /meshswarm/services/shop_web/egress", "")
		if code != user.want || strings.Contains(answer, withEntry.Entry) != (code == http.StatusOK) {
			t.Errorf("%s: %d %s", name, code, answer)
		}
	}
}
