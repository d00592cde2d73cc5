package dataplane

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// searchInterval is how often the machine's search domains are read.
	searchInterval = 5 * time.Second
	// maxResolvConf is how much of a task's resolv.conf is read. The task may write that file.
	maxResolvConf = 64 << 10
)

// searchDomains returns those of a service, or else those of the machine.
func searchDomains(d *swarm.DNSConfig) []string {
	if hasOwnSearch(d) {
		return d.Search
	}
	return executor.SearchDomains(executor.HostResolvFile)
}

func hasOwnSearch(d *swarm.DNSConfig) bool { return d != nil && len(d.Search) > 0 }

// followSearch passes changes of the search domains in the machine's resolv.conf on to the running tasks, until ctx
// ends. After a boot, tasks may start before DHCP or a VPN has brought the domains.
func (e *egressLists) followSearch(ctx context.Context, path string, assignments func() state.Assignments) {
	last := executor.SearchDomains(path)
	for range ctxtime.AlignedTicks(ctx, searchInterval) {
		next := executor.SearchDomains(path)
		if slices.Equal(next, last) {
			continue
		}

		for id, t := range assignments().Tasks {
			if spec := t.Spec.ContainerSpec; spec != nil && !hasOwnSearch(spec.DNSConfig) {
				e.changeSearch(id, last, next)
			}
		}
		last = next
	}
}

// changeSearch gives a task other search domains, unless it has chosen its own in the meantime. Its filter needs them,
// too, to tell which names the task has meant.
func (e *egressLists) changeSearch(task string, last, next []string) {
	e.mu.Lock()
	defer e.mu.Unlock()

	err := editResolvConf(e.dir(task), func(text string) string {
		rest, isUnchanged := strings.CutPrefix(text, executor.SearchLine(last))
		if !isUnchanged || strings.Contains(rest, "search ") {
			return text
		}
		return executor.SearchLine(next) + rest
	})
	if err != nil {
		e.log.Warn("give a task the machine's new search domains", "task", task, "err", err)
	}

	if f := e.filters[task]; f != nil {
		f.SetSearch(next)
	}
}

// editResolvConf changes the resolv.conf in a sandbox's directory, if there is one. The file is mounted, so it changes
// in place, and is never empty meanwhile.
func editResolvConf(dir string, edit func(text string) string) error {
	file, err := os.OpenFile(filepath.Join(dir, "resolv.conf"), os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the task has no container yet
	}
	if err != nil {
		return err
	}
	defer file.Close()

	text, err := io.ReadAll(io.LimitReader(file, maxResolvConf))
	if err != nil {
		return err
	}

	next := edit(string(text))
	if next == string(text) {
		return nil
	}
	if _, err := file.WriteAt([]byte(next), 0); err != nil {
		return err
	}
	return file.Truncate(int64(len(next)))
}
