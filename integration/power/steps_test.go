package power

import (
	"context"
	"fmt"
	"time"
)

// step is something that a user does with a swarm.
type step struct {
	name string
	// victims are the sets of machines that may lose their power, by index. The cut comes within the window.
	victims [][]int
	window  time.Duration
	do      func(context.Context, *swarm) error
	// check fails the test unless this step and all earlier ones have had their effect.
	check func(*swarm)
}

var (
	manager    = [][]int{{0}}
	anyMachine = [][]int{{0}, {1}, {0, 1}}
)

var steps = []step{
	{
		name: "install", victims: manager, window: 4 * time.Second,
		do: func(ctx context.Context, s *swarm) error {
			return run(ctx, s.Laptop, "tar -c dist | ssh node1 'tar -x -C /tmp && sh /tmp/dist/install.sh'")
		},
		check: func(s *swarm) {
			s.Servers[0].Must(s.t, `.local/bin/meshswarm --version
cd .local; test -s share/meshswarm.files; for file in $(cat share/meshswarm.files); do test -s $file; done`)
		},
	},
	{
		name: "create the swarm", victims: manager, window: 4 * time.Second,
		do: func(ctx context.Context, s *swarm) error {
			return run(ctx, s.Laptop, "meshswarm node add "+s.Servers[0].URL())
		},
		check: func(s *swarm) { s.awaitClean(1) },
	},
	{
		name: "join", victims: anyMachine, window: 8 * time.Second,
		do: func(ctx context.Context, s *swarm) error {
			return run(ctx, s.Laptop, "meshswarm node add "+s.Servers[1].URL())
		},
		check: func(s *swarm) { s.awaitClean(2) },
	},
	{
		name: "deploy", victims: anyMachine, window: 8 * time.Second,
		do: func(ctx context.Context, s *swarm) error {
			return run(ctx, s.Laptop, `meshswarm image import ledger.tar ledger:1
meshswarm deploy --detach=false -c compose.yaml books`)
		},
		check: (*swarm).checkServices,
	},
	{
		name: "write", victims: anyMachine, window: 4 * time.Second,
		do: func(ctx context.Context, s *swarm) error {
			for range 5 {
				if err := s.write(ctx); err != nil {
					return err
				}
			}
			return nil
		},
		check: (*swarm).checkServices,
	},
	{
		name: "upgrade", victims: anyMachine, window: 12 * time.Second,
		do: func(ctx context.Context, s *swarm) error {
			// A byte at its end makes it another program.
			return run(ctx, s.Laptop, "{ cat dist/meshswarm-*; echo; } >next; meshswarm upgrade --timeout 2m --to next")
		},
		check: func(s *swarm) {
			want := s.Laptop.Must(s.t, "cksum <next")
			for _, h := range s.Servers {
				if have := h.Must(s.t, "cksum <.local/bin/meshswarm"); have != want {
					s.t.Errorf("%s does not have the new binary", h.Name)
				}
			}
			s.checkServices()
		},
	},
}

// stack has a service with a volume on each node.
var stack = "services:\n" + service(1) + service(2) + "volumes: {data1: {}, data2: {}}\n"

func service(node int) string {
	return fmt.Sprintf(`  ledger%d:
    image: ledger:1
    command: [/ledger]
    ports: ["800%[1]d:8080"]
    volumes: ["data%[1]d:/data"]
    deploy:
      placement: {constraints: [node.hostname == node%[1]d]}
      update_config: {monitor: 1ms}
`, node)
}
