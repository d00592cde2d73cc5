package apiserver

import (
	"net/http"
	"net/http/httptest"
	"testing"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/state"
)

const (
	oldCommand    = "meshswarm/0.6.0 meshswarm-reasons"
	installAdvice = "install meshswarm " + state.OldestRelease + " or later"
)

// clientNamed returns another client of the same node, with a User-Agent.
func clientNamed(t *testing.T, c *client.Client, userAgent string) *client.Client {
	t.Helper()
	named, err := client.NewClientWithOpts(client.WithHost(c.DaemonHost()), client.WithAPIVersionNegotiation(),
		client.WithUserAgent(userAgent))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { named.Close() })
	return named
}

func TestWhichCommandsAreTooOld(t *testing.T) {
	_, c := startManager(t)
	for userAgent, wantRefused := range map[string]bool{
		oldCommand:                          true,
		"meshswarm/0.1.0":                   true,
		"meshswarm/v0.4":                    true,
		"meshswarm/0.5.9-dev+d966a9b.dirty": true,

		"meshswarm/" + state.OldestRelease + ".0":                              false,
		"meshswarm/" + state.OldestRelease + ".0-dev":                          false,
		"meshswarm/" + state.OldestRelease + ".0-dev+09a76f3 meshswarm-egress": false,

		"meshswarm/0.100.0":            false,
		"meshswarm/99.0.0":             false,
		"meshswarm/dev":                false,
		"meshswarm/09a76f37":           false,
		"meshswarm/0123456":            false,
		"meshswarm meshswarm-egress":   false,
		"Docker-Client/28.3.0 (linux)": false,
		"other-meshswarm/0.1.0":        false,
		"":                             false,
	} {
		_, err := clientNamed(t, c, userAgent).ServiceList(t.Context(), swarm.ServiceListOptions{})
		if wantRefused {
			wantError(t, err, cerrdefs.IsInvalidArgument, installAdvice)
		} else if err != nil {
			t.Errorf("%q is refused: %v", userAgent, err)
		}
	}
}

// An old command names its version only through Docker's client, with which it pings before it calls an own route.
func TestOldCommandChangesNothing(t *testing.T) {
	leader, _, follower, _ := pair(t)
	ctx, old := t.Context(), clientNamed(t, follower, oldCommand)
	index := leader.store.Index()

	_, err := old.SecretCreate(ctx, secretSpec("key", "a"))
	wantText(t, err, installAdvice)
	_, err = old.ServiceCreate(ctx, spec("web"), swarm.ServiceCreateOptions{})
	wantText(t, err, installAdvice)
	_, err = api.New(old).SubmitDeploy(ctx, "shop", deployOf(stackSpec("shop", "web")))
	wantText(t, err, installAdvice)
	_, err = old.Ping(ctx)
	wantText(t, err, installAdvice)

	if leader.store.Index() != index {
		t.Error("the store has changed")
	}
}

// A manager of the last release admits the release before it, but forwards the User-Agent.
func TestLeaderRefusesForwardedOldCommand(t *testing.T) {
	s, _ := start(t, Config{Node: managerNode(newFakeCluster(t))})
	request := httptest.NewRequestWithContext(t.Context(), http.MethodGet, ForwardPrefix+"/v1.51/services", nil)
	request.Header.Set("User-Agent", oldCommand)
	answer := httptest.NewRecorder()

	s.Handler().ServeHTTP(answer, request)

	wantAnswer(t, "the list of services", http.StatusBadRequest, installAdvice)(answer.Code, answer.Body.String())
}

func TestUsersSeeTheRefusalOfOldCommands(t *testing.T) {
	t.Parallel()
	n := usersNode(t, newFakeCluster(t))
	_, c := start(t, Config{Node: n})
	for _, rights := range []access.Rights{
		{Name: "ada", Role: access.Admin}, {Name: "vic", Role: access.Viewer}, deployerOf("shop"),
	} {
		user := addUser(t, socketOf(c), n, rights)
		for _, request := range []string{"GET /_ping", "GET /v1.47/services"} {
			user.want(t, request, http.StatusBadRequest, installAdvice, "User-Agent: "+oldCommand)
		}
	}
}
