// Command evilnode joins a swarm of your own as a worker, and reports what it could get that does not belong to it.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/integration/attacks/evil"
)

func main() {
	var t evil.Target
	flag.StringVar(&t.Manager, "manager", "127.0.0.1:2377", "control address of a manager")
	tokenFile := flag.String("token-file", "", "file with the workers' join token")
	flag.StringVar(&t.Task, "task", "", "ID of another node's task")
	flag.StringVar(&t.Secret, "secret", "", "ID of a secret of the task")
	flag.StringVar(&t.Network, "network", "", "ID of an attachable network that the task is in")
	flood := flag.Duration("flood", 0, "how long to flood the manager afterwards")
	flag.Parse()
	if err := run(t, *tokenFile, *flood); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(t evil.Target, tokenFile string, flood time.Duration) error {
	token, err := os.ReadFile(tokenFile)
	if err != nil {
		return err
	}
	t.Token = strings.TrimSpace(string(token))
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	n, err := evil.Join(ctx, t)
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return n.Run(ctx) })
	g.Go(func() error {
		defer cancel()
		for len(n.Assigned().Nodes) == 0 && ctx.Err() == nil {
			time.Sleep(100 * time.Millisecond)
		}
		for _, f := range n.Attack(ctx) {
			fmt.Println(f)
		}
		end, stop := context.WithTimeout(ctx, flood)
		defer stop()
		return n.Flood(end)
	})
	return g.Wait()
}
