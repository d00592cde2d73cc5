package swarm

import (
	"cmp"
	"context"
	"encoding/csv"
	"encoding/pem"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/docker/cli/opts"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/state"
)

// swarmSpec are the flags for settings of the whole swarm.
type swarmSpec struct {
	certExpiry, heartbeat          time.Duration
	history                        int64
	maxSnapshots, snapshotInterval uint64
	externalCA                     opts.ListOpts
	autolock                       bool
	name, logDriver                string
	logOpts                        opts.ListOpts
}

func (s *swarmSpec) flags() []cli.Flag {
	s.externalCA, s.logOpts = opts.NewListOpts(nil), opts.NewListOpts(nil)
	return []cli.Flag{
		flags.Duration(&s.certExpiry, "cert-expiry", "How long node certificates are valid (default 2160h)"),
		flags.Duration(&s.heartbeat, "dispatcher-heartbeat", "How often nodes report to the leader (default 750ms)"),
		flags.List(&s.externalCA, "external-ca", "Server that signs for the swarm (protocol=cfssl,url=URL)"),
		flags.String(&s.logDriver, "log-driver",
			`Log driver of new tasks whose service names none ("": the default of the node's engine)`),
		flags.List(&s.logOpts, "log-opt", "Options of that log driver"),
		flags.Uint(&s.maxSnapshots, "max-snapshots", "How many older snapshots of the state managers keep"),
		flags.String(&s.name, "name", `Name of the swarm in notifications ("": none)`),
		flags.Uint(&s.snapshotInterval, "snapshot-interval",
			"After how many changes managers write a snapshot (default 10000)"),
		flags.Int(&s.history, "task-history-limit", "How many tasks to keep in the history of each slot (default 5)"),
	}
}

// change applies the flags that were given to a spec.
func (s *swarmSpec) change(c *cli.Context, spec *swarm.Spec) error {
	if c.IsSet("cert-expiry") {
		spec.CAConfig.NodeCertExpiry = s.certExpiry
	}
	if c.IsSet("dispatcher-heartbeat") {
		spec.Dispatcher.HeartbeatPeriod = s.heartbeat
	}
	if c.IsSet("external-ca") {
		var err error
		if spec.CAConfig.ExternalCAs, err = parseExternalCAs(s.externalCA.GetSlice(), ""); err != nil {
			return err
		}
	}
	switch {
	case c.IsSet("log-driver"):
		spec.TaskDefaults.LogDriver = &swarm.Driver{
			Name:    s.logDriver,
			Options: opts.ConvertKVStringsToMap(s.logOpts.GetSlice()),
		}
	case c.IsSet("log-opt"):
		return errors.New("--log-opt needs --log-driver")
	}
	if c.IsSet("max-snapshots") {
		spec.Raft.KeepOldSnapshots = &s.maxSnapshots
	}
	if c.IsSet("name") {
		setLabel(spec, state.LabelSwarmName, strings.TrimSpace(s.name))
	}
	if c.IsSet("snapshot-interval") {
		spec.Raft.SnapshotInterval = s.snapshotInterval
	}
	if c.IsSet("task-history-limit") {
		spec.Orchestration.TaskHistoryRetentionLimit = &s.history
	}
	if c.IsSet("autolock") {
		spec.EncryptionConfig.AutoLockManagers = s.autolock
	}
	return nil
}

// parseExternalCAs parses the values of --external-ca. cert is the CA's certificate (PEM) for values that name none.
func parseExternalCAs(values []string, cert string) ([]*swarm.ExternalCA, error) {
	var out []*swarm.ExternalCA
	for _, text := range values {
		ca, err := parseExternalCA(text)
		if err != nil {
			return nil, err
		}
		ca.CACert = cmp.Or(ca.CACert, cert)
		out = append(out, ca)
	}
	return out, nil
}

// parseExternalCA parses protocol=cfssl,url=https://…[,cacert=FILE][,KEY=VALUE…]. The node checks whether it can use
// that.
func parseExternalCA(text string) (*swarm.ExternalCA, error) {
	fields, err := csv.NewReader(strings.NewReader(text)).Read()
	if err != nil {
		return nil, fmt.Errorf("--external-ca: %w", err)
	}
	ca := &swarm.ExternalCA{Options: map[string]string{}}
	for _, field := range fields {
		key, value, ok := strings.Cut(field, "=")
		if !ok {
			return nil, fmt.Errorf("invalid field %q of --external-ca: write protocol=cfssl,url=URL", field)
		}
		switch strings.ToLower(key) {
		case "protocol":
			ca.Protocol = swarm.ExternalCAProtocol(strings.ToLower(value))
			if ca.Protocol != swarm.ExternalCAProtocolCFSSL {
				return nil, fmt.Errorf("unrecognized external CA protocol %s: use cfssl", value)
			}
		case "url":
			ca.URL = value
		case "cacert":
			if err := readPEM(value, &ca.CACert); err != nil {
				return nil, fmt.Errorf("unable to read CA cert for external CA: %w", err)
			}
			if block, _ := pem.Decode([]byte(ca.CACert)); block == nil {
				return nil, errors.New("CA cert for external CA must be in PEM format")
			}
		default:
			ca.Options[key] = value
		}
	}
	if ca.Protocol == "" || ca.URL == "" {
		return nil, errors.New("--external-ca needs a protocol and a url: write protocol=cfssl,url=URL")
	}
	return ca, nil
}

// setMetrics applies --metrics. The node checks the address.
func setMetrics(spec *swarm.Spec, addr string) {
	if addr == "off" {
		addr = ""
	}
	setLabel(spec, state.LabelMetrics, addr)
}

// setLabel sets a label of the swarm. An empty value removes it.
func setLabel(spec *swarm.Spec, key, value string) {
	delete(spec.Labels, key)
	if value == "" {
		return
	}
	if spec.Labels == nil {
		spec.Labels = map[string]string{}
	}
	spec.Labels[key] = value
}

// reportMetrics waits a moment for the manager to open the metrics address, and prints the outcome.
func reportMetrics(ctx context.Context, p *command.Program, node *client.Client, label string) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	for {
		stats, err := api.New(node).Stats(ctx)
		if err != nil {
			return // the time is up: `meshswarm status` names a failure, too
		}
		at, _ := netip.ParseAddrPort(stats.MetricsAddr)
		switch want, err := state.MetricsAddr(label, at.Addr()); {
		case err != nil || want != at:
			time.Sleep(100 * time.Millisecond)
		case stats.MetricsError != "":
			fmt.Fprintf(p.Err, "warning: this manager does not serve the metrics: %s\n", stats.MetricsError)
			return
		default:
			fmt.Fprintf(p.Err, "This manager serves the metrics at http://%s/metrics\n", at)
			return
		}
	}
}

func updateCommand(p *command.Program) *cli.Command {
	var spec swarmSpec
	var metrics string
	var web webFlags
	var dismissLoss bool
	return &cli.Command{
		Name: "update", Usage: "Change the swarm's settings",
		Flags: append(slices.Concat(acmeFlags(), spec.flags(), web.flags()), flags.Bool(&spec.autolock, "autolock",
			"Make managers ask for the unlock key at each start; =false turns that off"),
			flags.Bool(&dismissLoss, "dismiss-loss", "End the warning about changes that a repair has dropped"),
			flags.String(&metrics, "metrics", "Have the managers serve the swarm's metrics for Prometheus at PORT or "+
				`IP:PORT, path /metrics ("off": nowhere)`)),
		Action: p.OnNodeWithoutArgs(func(c *cli.Context, node *client.Client) error {
			if c.NumFlags() == 0 {
				return command.UsageError(c.Command.HelpName, "nothing to change: give at least one flag")
			}
			now, err := node.SwarmInspect(c.Context)
			if err != nil {
				return err
			}
			locked := now.Spec.EncryptionConfig.AutoLockManagers
			if err := spec.change(c, &now.Spec); err != nil {
				return err
			}
			if err := web.check(c.Context, node); err != nil {
				return err
			}
			web.change(c, &now.Spec)
			if err := setACME(c, &now.Spec); err != nil {
				return err
			}
			if c.IsSet("metrics") {
				setMetrics(&now.Spec, metrics)
			}
			if dismissLoss {
				delete(now.Spec.Labels, api.LabelLostChanges)
			}
			if err := node.SwarmUpdate(c.Context, now.Version, now.Spec, swarm.UpdateFlags{}); err != nil {
				return err
			}
			fmt.Fprintln(p.Out, "Swarm updated.")
			if addr := now.Spec.Labels[state.LabelMetrics]; c.IsSet("metrics") && addr != "" {
				reportMetrics(c.Context, p, node, addr)
			}
			if now.Spec.EncryptionConfig.AutoLockManagers && !locked {
				return showUnlockKey(c.Context, p, node)
			}
			return nil
		}),
	}
}
