package command

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/docker/cli/cli/config"
	"github.com/docker/cli/cli/context/store"
	"github.com/moby/sys/atomicwriter"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/manager/access"
)

// NoContext is the docker command's word for no context.
const NoContext = "default"

// currentSwarm is the context that `context use` has selected, as one command sees it. The zero value is ready.
type currentSwarm struct {
	// mu guards name and read. The name is read once, so that a command stays with its swarm.
	mu   sync.Mutex
	name string
	read bool
	// ignored is set if the command is about this machine's node, and so ignores the current swarm. changes is set if
	// the command may change a swarm.
	ignored, changes bool
	announce         sync.Once
	// command is like "service ls". refusal is why the user may not run it, once checkRole has been done.
	command   string
	checkRole sync.Once
	refusal   error
}

// nodeCommands never use the current swarm, because they are about one node. readingCommands are the last words of the
// commands that change nothing. Any other command may print the swarm's name.
const (
	nodeCommands = ",down,leave,uninstall,boot,restore,lab,enroll,dial-stdio,swarm init,swarm join,swarm leave," +
		"swarm unlock,"
	readingCommands = ",ls,ps,inspect,logs,log,status,stats,top,explain,services,config,snapshots,version,doctor," +
		"files,save,support-bundle,dashboard,proxy,port-forward,__complete,"
)

// classify returns a hook that records the command's name and sets ignored and changes. path is like "meshswarm service
// ls".
func (s *currentSwarm) classify(path string) cli.BeforeFunc {
	return func(*cli.Context) error {
		words := strings.Fields(path)[1:]
		s.command = strings.Join(words, " ")
		s.ignored = strings.Contains(nodeCommands, ","+words[0]+",") ||
			strings.Contains(nodeCommands, ","+s.command+",")
		s.changes = !strings.Contains(readingCommands, ","+words[len(words)-1]+",") && path != "meshswarm web ca"
		return nil
	}
}

// currentFile is the file with the current swarm's name. It is beside the contexts, and unknown to the docker command.
func currentFile() string { return filepath.Join(config.ContextStoreDir(), "meshswarm-current") }

// HasNode reports whether this account has the data directory of a node, running or not.
func HasNode() bool {
	_, err := os.Stat(filepath.Join(DefaultDataDir(), "lock"))
	return err == nil
}

// CurrentSwarm returns the name of the context that applies if nothing else names a node; "" if there is none.
func (p *Program) CurrentSwarm() string {
	s := &p.current
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.read && !s.ignored {
		s.name = RemoteSwarm()
	}
	s.read = true
	return s.name
}

// RemoteSwarm returns the context that `context use` has selected, unless this account has a node of its own.
func RemoteSwarm() string {
	if HasNode() {
		return ""
	}
	text, _ := os.ReadFile(currentFile()) // without it, commands say that no node answers
	return strings.TrimSpace(string(text))
}

// UseContext makes a context the current swarm; NoContext selects none.
func (p *Program) UseContext(name string) (err error) {
	if name == NoContext {
		if err = os.Remove(currentFile()); errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
	} else {
		err = atomicwriter.WriteFile(currentFile(), []byte(name+"\n"), 0o644)
	}
	if err != nil {
		return fmt.Errorf("save the current swarm: %w", err)
	}
	p.current.mu.Lock()
	defer p.current.mu.Unlock()
	p.current.name, p.current.read = "", false
	return nil
}

// AnnounceSwarm tells the user once which swarm a command changes, if there are several and they have named none.
// Client does that, too.
func (p *Program) AnnounceSwarm() {
	name := p.ContextName()
	namedByUser := p.Context != "" || name == os.Getenv(ContextEnv)
	if name == "" || !p.current.changes || namedByUser {
		return
	}

	p.current.announce.Do(func() {
		if hasOtherSwarms(name) {
			fmt.Fprintln(p.Err, "swarm:", name)
		}
	})
}

// hasOtherSwarms reports whether another context may lead to a swarm. A local engine's, such as Docker Desktop's,
// does not.
func hasOtherSwarms(current string) bool {
	all, err := ContextStore().List()
	return err != nil || slices.ContainsFunc(all, func(meta store.Metadata) bool {
		c, _ := ReadContext(meta.Name) // a damaged one leads nowhere
		host := c.Endpoints[access.DockerEndpoint].Host
		isRemote := strings.HasPrefix(host, "ssh://") || strings.HasPrefix(host, "tcp://")
		return meta.Name != current && isRemote
	})
}

// HasSwarm reports whether commands have a node to talk to, whether or not it answers.
func (p *Program) HasSwarm() bool { return p.NamesNode() || p.ContextName() != "" || HasNode() }

// SSHManagers returns the ssh addresses of the managers that meshswarm has stored in a context, if there are any.
func SSHManagers(c access.Context) (hosts []string) {
	for _, m := range c.Metadata.Managers {
		if strings.HasPrefix(m.Addr, "ssh://") {
			hosts = append(hosts, m.Addr)
		}
	}
	return hosts
}

// WriteContext creates or replaces the context of a swarm whose managers have these ssh addresses. Without
// swarmID, it leads to whichever swarm they are in.
func WriteContext(name, swarmID string, hosts []string) error {
	meta := access.ContextMetadata{
		Description: "meshswarm: a swarm over ssh, for `meshswarm --context`", SwarmID: swarmID,
	}
	for _, host := range hosts {
		spec, err := ParseSSH(host)
		if err != nil {
			return err
		}
		meta.Managers = append(meta.Managers, access.Manager{Name: spec.Host, Addr: host})
	}
	err := store.ValidateContextName(name)
	if err == nil {
		err = ContextStore().CreateOrUpdate(store.Metadata{Name: name, Metadata: meta,
			Endpoints: map[string]any{access.DockerEndpoint: access.ContextEndpoint{Host: hosts[0]}}})
	}
	if err != nil {
		return fmt.Errorf("write context %q: %w", name, err)
	}
	return nil
}

// SaveContext creates a context for a new swarm at an ssh address, makes it current, and returns its name. It replaces
// invalid characters in name, and adds a number rather than overwrite the context of another swarm.
func (p *Program) SaveContext(name, host string) (string, error) {
	name = strings.Map(func(r rune) rune {
		if store.ValidateContextName("a"+string(r)) != nil {
			return '-'
		}
		return r
	}, name)
	if store.ValidateContextName(name) != nil {
		name = "swarm-" + name
	}
	for n, used := 2, name; ; n, used = n+1, fmt.Sprint(name, "-", n) {
		c, err := ReadContext(used)
		if err == nil && !slices.Equal(SSHManagers(c), []string{host}) {
			continue
		} else if err == nil || errors.Is(err, errNoContext) {
			err = WriteContext(used, "", []string{host})
		}
		if err != nil {
			return "", err
		}
		return used, p.UseContext(used)
	}
}

// RememberManager adds a manager's ssh address and its swarm's ID to the context in use, if that context uses ssh.
func (p *Program) RememberManager(host, swarmID string) error {
	name := p.ContextName()
	if name == "" {
		return nil
	}
	c, err := ReadContext(name)
	hosts := SSHManagers(c)
	if len(hosts) == 0 {
		return err
	}
	if !slices.Contains(hosts, host) {
		hosts = append(hosts, host)
	}
	return WriteContext(name, swarmID, hosts)
}

// SSHHosts returns the ssh addresses by which commands reach the swarm; none if they do not use ssh.
func (p *Program) SSHHosts() []string {
	c, _ := ReadContext(p.ContextName()) // there may be none
	if hosts := SSHManagers(c); len(hosts) > 0 || !strings.HasPrefix(p.Address(), "ssh://") {
		return hosts
	}
	return []string{p.Address()}
}

// ForgetMachine removes an ssh account whose node is gone from the context in use, and forgets its key. A context
// without any manager is removed.
func (p *Program) ForgetMachine(account string) error {
	name := p.ContextName()
	c, _ := ReadContext(name) // there may be none
	all := SSHManagers(c)
	hosts := slices.DeleteFunc(slices.Clone(all), func(host string) bool { return SSHAccount(host) == account })
	var err error
	switch {
	case len(hosts) == len(all):
	case len(hosts) > 0:
		err = WriteContext(name, c.Metadata.SwarmID, hosts)
	case p.CurrentSwarm() == name:
		err = p.UseContext(NoContext)
		fallthrough
	default:
		err = errors.Join(err, ContextStore().Remove(name))
		fmt.Fprintf(p.Err, "The context %s is removed, because it has no manager left.\n", name)
	}
	return errors.Join(err, RememberKey(account, ""))
}
