package command

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/cli/cli/config"
	"github.com/docker/cli/cli/context/store"

	"github.com/meshswarm/meshswarm/agent/manager/access"
)

// ContextEnv is the docker command's variable with the name of a context.
const ContextEnv = "DOCKER_CONTEXT"

// ContextName returns the docker context to use, "" if there is none. Most contexts name an engine, and are selected
// for the docker command's sake. So docker's current context is never used, and DOCKER_CONTEXT only if it names a
// context that was made for a swarm. The fallback is the current swarm, which `context use` selects.
func (p *Program) ContextName() string {
	if p.Context == NoContext {
		return ""
	}
	if p.NamesNode() {
		return p.Context
	}
	if name := os.Getenv(ContextEnv); name != "" {
		if c, err := ReadContext(name); err == nil && len(c.Metadata.Managers) > 0 {
			return name
		}
	}
	return p.CurrentSwarm()
}

// ContextStore is where the docker command keeps its contexts.
func ContextStore() *store.ContextStore {
	return store.New(config.ContextStoreDir(), store.NewConfig(nil))
}

var errNoContext = errors.New("there is no docker context")

// ReadContext reads a docker context.
func ReadContext(name string) (c access.Context, err error) {
	meta, err := ContextStore().GetMetadata(name)
	if errdefs.IsNotFound(err) {
		return c, fmt.Errorf("%w %q: see `meshswarm context ls`", errNoContext, name)
	}
	var text []byte
	if err == nil {
		text, err = json.Marshal(meta)
	}
	if err == nil {
		err = json.Unmarshal(text, &c)
	}
	if err != nil {
		return c, fmt.Errorf("read docker context %q: %w", name, err)
	}
	return c, nil
}

// contextEndpoint returns the node of a docker context.
func (p *Program) contextEndpoint(name string) (endpoint, error) {
	c, err := ReadContext(name)
	if err != nil {
		return endpoint{}, err
	}
	if hosts := SSHManagers(c); len(hosts) > 0 {
		return p.managersEndpoint(name, c.Metadata.SwarmID, hosts)
	}
	at := c.Endpoints[access.DockerEndpoint]
	addr, tcp := strings.CutPrefix(at.Host, "tcp://")
	if !tcp {
		return p.hostEndpoint(at.Host)
	}
	var pems [3][]byte
	for i, file := range []string{"ca.pem", "cert.pem", "key.pem"} {
		pems[i], err = ContextStore().GetTLSData(name, access.DockerEndpoint, file)
		if err != nil && !errdefs.IsNotFound(err) {
			return endpoint{}, fmt.Errorf("read docker context %q: %w", name, err)
		}
	}
	if pems[1] == nil {
		return endpoint{}, fmt.Errorf("docker context %q has no certificate, which a node requires for connections "+
			"over TCP: see `meshswarm access add --help`", name)
	}
	secure, err := access.ClientTLS(pems[0], pems[1], pems[2])
	if err != nil {
		return endpoint{}, fmt.Errorf("read docker context %q: %w", name, err)
	}
	secure.InsecureSkipVerify = at.SkipTLSVerify

	node := p.tlsEndpoint(addr, secure)
	node.mayBeEngine = len(c.Metadata.Managers) == 0
	return node, nil
}
