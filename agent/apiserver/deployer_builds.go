package apiserver

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/docker/docker/api/server/httpstatus"
	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/agent/manager/access/scope"
	"github.com/meshswarm/meshswarm/agent/worker/imagecopy"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
	"github.com/meshswarm/meshswarm/state/imagename"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// deployerBuildParams are the options that a deployer's build may have. The built-in builder ignores cachefrom.
const deployerBuildParams = "t dockerfile target buildargs labels nocache pull platform networkmode extrahosts " +
	"shmsize ulimits memory cachefrom q version rm forcerm"

// deployerUlimits are the ulimits that a deployer's build may set. Others could let it starve the node's tasks.
var deployerUlimits = []string{"core", "fsize", "nofile", "nproc", "stack"}

// buildForDeployer builds an image for the stack that the request's tags name. It always uses the built-in builder,
// which keeps stacks apart (engine/build/stack.go). Of the client's headers, the builder receives only
// the registry logins.
func (s *Server) buildForDeployer(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	query := r.URL.Query()
	stack, err := checkDeployerBuild(scopeOf(r), query)
	if err != nil {
		return err
	}
	if s.cfg.StackBuilder == nil {
		return apierr.NotSupported("this node does not build for deployers")
	}
	_, v, err := s.backend.View()
	if err != nil {
		return err
	}
	if scope.ConfinementOf(v, stack).PublicOnly {
		query.Set("egress", egress.Public)
	}
	if err := approveBuildHosts(v, stack, query); err != nil {
		return err
	}
	builder, err := s.openEngine(s.cfg.StackBuilder.Open())
	if err != nil {
		return apierr.Unavailable("start this node's builder for deployers: %w", err)
	}
	defer builder.close()
	s.makeRoom(ctx)
	query.Set("stack", stack)
	if cache := cacheOf(callerOf(r), stack); cache != stack {
		query.Set("cache", cache)
	}
	out := r.Clone(ctx)
	out.URL.RawQuery = query.Encode()
	out.Form, out.PostForm = nil, nil
	out.Trailer = nil
	out.Header = http.Header{
		"Content-Type":      {"application/x-tar"},
		"X-Registry-Config": {r.Header.Get("X-Registry-Config")},
	}
	return builder.proxyBuild(ctx, w, out, vars, nil)
}

// approveBuildHosts tells the builder which of a deployer's extra hosts may open the machine's ports.
func approveBuildHosts(v state.View, stack string, query url.Values) error {
	approved := scope.ApprovedHosts(v, stack, query["extrahosts"])
	asksForMachine := slices.Contains(egress.HostAddresses(query["extrahosts"]), egress.HostGateway)
	if asksForMachine && !slices.Contains(approved, egress.HostGateway) {
		return apierr.Forbidden("build.extra_hosts: access to the node's machine needs an admin, who has to deploy "+
			"a service of stack %s with `%s` once", stack, egress.MachineLine)
	}

	query["approvedhosts"] = approved
	return nil
}

// cacheOf names the cache of a deployer's build. The stacks that a user has by the same pattern share one, so that a
// new preview starts with a cache. A stack that the user has by name keeps its own, out of the previews' reach.
func cacheOf(who access.Rights, stack string) string {
	if slices.Contains(who.Scope.Stacks, stack) {
		return stack
	}
	var closest string
	for _, pattern := range who.Scope.Stacks {
		prefix, isPattern := strings.CutSuffix(pattern, "*")
		if isPattern && strings.HasPrefix(stack, prefix) && len(pattern) > len(closest) {
			closest = pattern
		}
	}
	return who.Name + " " + closest // no stack has such a name
}

func (s *Server) openEngine(addr string, err error) (*engine, error) {
	if err != nil {
		return nil, err
	}
	c, err := client.NewClientWithOpts(client.WithHost(addr))
	if err != nil {
		return nil, err
	}
	return newEngine(c, s.log), nil
}

// checkDeployerBuild returns the stack of a build, or why the values of its options are refused.
func checkDeployerBuild(scope *state.Scope, query url.Values) (stack string, _ error) {
	for name, values := range query {
		if len(values) > 1 && name != "t" && name != "extrahosts" {
			return "", apierr.Invalid("the build option %.80q is given twice", name)
		}
	}
	tags := query["t"]
	if len(tags) == 0 {
		return "", apierr.Forbidden("a deployer's image needs a name in its stack: use `meshswarm build --tag`")
	}
	stack = imagename.StackOf(tags[0])
	for _, tag := range tags {
		if !scope.HasStack(stack) || imagename.StackOf(tag) != stack {
			return "", outsideOfStack(tag)
		}
	}
	if mode := query.Get("networkmode"); !slices.Contains([]string{"", "default", "none"}, mode) {
		return "", apierr.Forbidden("build.network: the network %.80q is for admins: write none, or remove it", mode)
	}
	var ulimits []container.Ulimit
	if err := json.Unmarshal([]byte(cmp.Or(query.Get("ulimits"), "null")), &ulimits); err != nil {
		return "", apierr.Invalid("read the build option ulimits: %w", err)
	}
	for _, u := range ulimits {
		if !slices.Contains(deployerUlimits, u.Name) {
			return "", apierr.Forbidden("build.ulimits: %.80q is for admins: a deployer may set %s", u.Name,
				strings.Join(deployerUlimits, ", "))
		}
	}
	return stack, nil
}

func outsideOfStack(name string) error {
	return apierr.Forbidden("a deployer cannot name an image %.300q: its images are named "+
		"meshswarm.alt/STACK/NAME.alt, which `meshswarm build` and `meshswarm deploy` do by themselves", name)
}

// loadForDeployer loads an image that carries a project's files. The node rewrites the client's archive before the
// engine sees it, because an archive can give images any name.
func (s *Server) loadForDeployer(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	return s.takingDeltas(s.answerLoad)(ctx, w, r, vars)
}

func (s *Server) answerLoad(ctx context.Context, w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	defer linger(w, r)() // a client that is still sending must get the refusal
	if err := s.loadFiles(ctx, r); err != nil {
		return httputils.WriteJSON(w, httpstatus.FromError(err), &types.ErrorResponse{Message: err.Error()})
	}
	return httputils.WriteJSON(w, http.StatusOK, map[string]string{"stream": "Loaded the files\n"})
}

func (s *Server) loadFiles(ctx context.Context, r *http.Request) error {
	cluster, manager := s.cfg.Node.Cluster()
	if !manager {
		return apierr.Unavailable("this node is not a manager")
	}
	swarmID := cluster.Store().View().Cluster().ID
	version, err := s.engine.negotiate(ctx, "")
	if err != nil {
		return err
	}
	fromCopy, toEngine := io.Pipe()
	answered := make(chan error, 1)
	go func() {
		err := s.engine.load(ctx, version, fromCopy)
		fromCopy.Close()
		answered <- err
	}()
	refusal := projectfiles.Copy(toEngine, r.Body, swarmID, func(name string) error {
		if !scopeOf(r).HasStack(imagename.StackOf(name)) || strings.Contains(name, "@") {
			return outsideOfStack(name)
		}
		return nil
	})
	toEngine.CloseWithError(refusal)
	failure := <-answered
	switch {
	case errors.Is(refusal, projectfiles.ErrOtherImage):
		return apierr.Forbidden("loading images is for admins: build the image, or push it to a registry")
	case refusal != nil && !errors.Is(refusal, io.ErrClosedPipe):
		return refusal
	}
	return cmp.Or(failure, refusal)
}

// load has the engine load an archive of images.
func (e *engine) load(ctx context.Context, version string, archive io.Reader) error {
	resp, err := e.do(ctx, http.MethodPost, "/v"+version+"/images/load", url.Values{"quiet": {"1"}}, archive)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode >= http.StatusMultipleChoices {
		body, _ := io.ReadAll(io.LimitReader(resp.Body, maxBody)) // a part of the message is enough
		return &engineError{code: resp.StatusCode, body: body}
	}
	return imagecopy.ReadMessages(resp.Body, nil)
}

// StackBuilder is the built-in engine that builds for deployers. The finished images end up in the node's engine.
type StackBuilder interface {
	// Open starts the builder unless it is running, and returns its address.
	Open() (addr string, err error)
	// HasOwnCache reports whether the builder's cache is separate from the engine's.
	HasOwnCache() bool
}

// pruneBuilds answers an admin's `docker builder prune`, which also applies to the cache of deployers.
func (s *Server) pruneBuilds(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	if b := s.cfg.StackBuilder; r.Method == http.MethodPost && b != nil && b.HasOwnCache() {
		builder, err := s.openEngine(b.Open())
		if err == nil {
			defer builder.close()
			err = builder.doJSON(ctx, "", http.MethodPost, "/build/prune", r.URL.Query(), nil)
		}
		if err != nil { // Docker has filters that the built-in engine refuses
			s.log.Warn("prune the build cache of deployers", "err", err)
		}
	}
	return s.engine.proxy(ctx, w, r, vars)
}
