package swarm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/docker/cli/opts"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/opencontainers/go-digest"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/converge"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/textfile"
)

// maxPEM is larger than any certificate or key.
const maxPEM = 64 << 10

// caCommand shows the swarm's root CA, or rotates it.
func caCommand(p *command.Program) *cli.Command {
	var rotate, detach, quiet bool
	var cert, key string
	var expiry time.Duration
	external := opts.NewListOpts(nil)
	return &cli.Command{
		Name: "ca", Usage: "Print or replace the swarm's CA",
		Flags: []cli.Flag{
			flags.Bool(&rotate, "rotate", "Replace the CA with a generated one, or with the one in --ca-cert"),
			flags.String(&cert, "ca-cert", "File with the new CA's certificate (PEM)"),
			flags.String(&key, "ca-key", "File with the new CA's key (PEM)"),
			flags.Duration(&expiry, "cert-expiry", "How long node certificates are valid"),
			flags.List(&external, "external-ca", "Server that signs for the swarm (protocol=cfssl,url=URL)"),
			flags.Bool(&detach, "detach,d", "Do not wait until all nodes have the new CA"),
			flags.Bool(&quiet, "quiet,q", "Print no progress"),
		},
		Action: func(c *cli.Context) error {
			if err := command.NoArgs(c); err != nil {
				return err
			}
			for _, f := range []string{"ca-cert", "ca-key", "cert-expiry", "external-ca"} {
				if c.IsSet(f) && !rotate {
					return command.UsageError(c.Command.HelpName, "`--%s` flag requires the `--rotate` flag to "+
						"update the CA", f)
				}
			}
			switch {
			case c.IsSet("external-ca") && cert == "":
				return command.UsageError(c.Command.HelpName,
					"rotating to an external CA requires the `--ca-cert` flag "+
						"to specify the external CA's cert - to add an external CA with the current root CA "+
						"certificate, use the `update` command instead")
			case cert != "" && key == "" && !c.IsSet("external-ca"):
				return command.UsageError(c.Command.HelpName, "the --ca-cert flag requires that a --ca-key flag "+
					"and/or --external-ca flag be provided as well")
			case cert == "" && key != "":
				return command.UsageError(c.Command.HelpName, "the --ca-key flag requires the --ca-cert flag")
			}
			node, err := p.Client()
			if err != nil {
				return err
			}
			cluster, err := node.SwarmInspect(c.Context)
			if err != nil {
				return err
			}
			if !rotate {
				return showRoot(p.Out, cluster)
			}
			ca := &cluster.Spec.CAConfig
			if c.IsSet("cert-expiry") {
				ca.NodeCertExpiry = expiry
			}
			if cert == "" {
				ca.ForceRotate++
			} else if err := errors.Join(readPEM(cert, &ca.SigningCACert), readPEM(key, &ca.SigningCAKey)); err != nil {
				return err
			}
			if c.IsSet("external-ca") {
				if ca.ExternalCAs, err = parseExternalCAs(external.GetSlice(), ca.SigningCACert); err != nil {
					return err
				}
			}
			if err := node.SwarmUpdate(c.Context, cluster.Version, cluster.Spec, swarm.UpdateFlags{}); err != nil ||
				detach {
				return err
			}
			return watchRotation(c.Context, p, node, quiet)
		},
	}
}

// readPEM reads a file. An empty path leaves into unchanged.
func readPEM(path string, into *string) error {
	if path == "" {
		return nil
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxPEM+1))
	if err != nil {
		return err
	}
	if len(data) > maxPEM {
		return fmt.Errorf("%s is too large for a PEM file of a certificate or key", path)
	}

	text, err := textfile.DecodeJoined(data)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	*into = string(text)
	return nil
}

func showRoot(out io.Writer, cluster swarm.Swarm) error {
	root := strings.TrimSpace(cluster.TLSInfo.TrustRoot)
	if root == "" {
		return errors.New("No CA information available") //lint:ignore ST1005 Docker's text
	}
	_, err := fmt.Fprintln(out, root)
	return err
}

// watchRotation shows how many nodes have changed to the new CA, and which ones the swarm waits for. Ctrl-C only ends
// the display.
func watchRotation(ctx context.Context, p *command.Program, node *client.Client, quiet bool) error {
	show, waited := output.NewDisplay(p.Out, quiet), false
	for {
		cluster, done, err := rotationStep(ctx, node, show, &waited)
		if ctx.Err() == nil && (err != nil || done) {
			show.Close()
			if err != nil || quiet {
				return err
			}
			return showRoot(p.Out, cluster)
		}
		if ctxtime.Sleep(ctx, converge.Poll) != nil {
			show.Close()
			fmt.Fprintf(p.Out, "Operation continuing in background.\nUse `meshswarm swarm ca` to see the current CA.\n")
			return nil
		}
	}
}

// rotationStep shows the rotation's progress once, and reports whether all nodes have the new CA. waited records that a
// "waiting for" line was shown, so that a later step can update it.
func rotationStep(
	ctx context.Context, node *client.Client, show output.Display, waited *bool,
) (swarm.Swarm, bool, error) {
	cluster, err := node.SwarmInspect(ctx)
	if err != nil {
		return cluster, false, err
	}
	nodes, err := node.NodeList(ctx, swarm.NodeListOptions{})
	if err != nil {
		return cluster, false, err
	}
	want := cluster.TLSInfo
	certs, roots := 0, 0
	var away []string
	for _, n := range nodes {
		has := n.Description.TLSInfo
		if bytes.Equal(has.CertIssuerPublicKey, want.CertIssuerPublicKey) &&
			bytes.Equal(has.CertIssuerSubject, want.CertIssuerSubject) {
			certs++
		} else if s := n.Status.State; s != swarm.NodeStateReady && s != swarm.NodeStateDisconnected {
			away = append(away, n.Description.Hostname)
		}
		if has.TrustRoot == want.TrustRoot && !cluster.RootRotationInProgress {
			roots++
		}
	}
	show.Set("desired root digest", digest.FromString(want.TrustRoot).String())
	show.Set("rotated TLS certificates", fmt.Sprintf("%d/%d nodes", certs, len(nodes)))
	show.Set("rotated CA certificates", fmt.Sprintf("%d/%d nodes", roots, len(nodes)))
	switch {
	case len(away) > 0:
		*waited = true
		show.Set("waiting for", strings.Join(away, ", ")+" (start it, or remove it: `meshswarm node rm --force`)")
	case *waited:
		show.Set("waiting for", "nobody")
	}
	show.Flush()
	return cluster, certs == len(nodes) && roots == len(nodes), nil
}
