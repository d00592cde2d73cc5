package doctor

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/allowlist"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/cmd/internal/checkup"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/local"
	"github.com/meshswarm/meshswarm/state/reason"
)

// bundleRequests are the requests whose responses go into a bundle. The command applies the allowlists itself.
var bundleRequests = []struct {
	path string
	list allowlist.List
}{
	{"/version", allowlist.Version}, {"/info", allowlist.Info}, {"/swarm", allowlist.Swarm}, {"/nodes", allowlist.Node},
	{"/services?status=true", allowlist.Service}, {"/tasks", allowlist.Task}, {"/networks", allowlist.Network},
	{"/secrets", allowlist.Content}, {"/configs", allowlist.Content},
	{api.RoutePeers.Path, allowlist.Peer}, {api.RouteVolumes.Path, allowlist.Volumes},
	{api.RouteStats.Path, allowlist.Stats}, {api.RouteSites.Path, allowlist.Site},
}

// maxBundledLog is how much of the end of a log goes into a bundle, in bytes.
const maxBundledLog = 8 << 20

// SupportBundleCommand is `support-bundle`.
func SupportBundleCommand(p *command.Program) *cli.Command {
	d := doctor{p: p, dataDir: command.DefaultDataDir()}
	var output string
	return &cli.Command{
		Name: "support-bundle", Usage: "Write a file with information for troubleshooting, without secrets",
		Description: "The file contains the doctor's findings, the swarm's problems, the node's log, and what a " +
			"viewer sees of the swarm.\n" +
			"It leaves out tokens, keys, environment variables, commands, options, your own labels, and the output " +
			"of hooks\n" +
			"and health checks. Review it before you send it: it includes names and addresses.",
		Flags: append(d.Flags(),
			flags.String(&output, "output,o", "File to write (default: meshswarm-support-TIME.tar.gz here)")),
		Action: func(c *cli.Context) error {
			if err := command.NoArgs(c); err != nil {
				return err
			}
			if output == "" {
				output = "meshswarm-support-" + time.Now().UTC().Format("20060102-150405") + ".tar.gz"
			}
			f, err := os.OpenFile(output, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
			if err != nil {
				return fmt.Errorf("write the bundle: %w", err)
			}
			err = d.bundle(c.Context, f, d.Select(c))
			if cerr := f.Close(); err == nil {
				err = cerr
			}
			if err != nil {
				_ = os.Remove(output)
				return fmt.Errorf("write the bundle: %w", err)
			}
			fmt.Fprintln(p.Out, output)
			return nil
		},
	}
}

// bundle writes the archive. For each part that is not available it writes the error instead. here says that the node
// is on this machine.
func (d *doctor) bundle(ctx context.Context, w io.Writer, here bool) error {
	packed := gzip.NewWriter(w)
	archive := tar.NewWriter(packed)
	add := func(name string, data []byte) error {
		err := archive.WriteHeader(&tar.Header{
			Name:    "meshswarm-support/" + name,
			Mode:    0o600,
			Size:    int64(len(data)),
			ModTime: time.Now(),
		})
		if err == nil {
			_, err = archive.Write(data)
		}
		return err
	}
	node, err := d.p.Client()
	if err != nil {
		return err
	}
	if err := add("doctor.json", d.bundleFindings(ctx, here)); err != nil {
		return err
	}
	if err := add("problems.json", bundleProblems(ctx, node)); err != nil {
		return err
	}
	for _, request := range bundleRequests {
		name, _, _ := strings.Cut(request.path[1:], "?")
		name = strings.ReplaceAll(name, "/", "-") + ".json"
		if err := add(name, bundleResponse(ctx, node, request.path, request.list)); err != nil {
			return err
		}
	}
	if here { // the log of up --detach
		log := local.Tail(filepath.Join(d.dataDir, "log"), 0, maxBundledLog)
		if err := add("node.log", []byte(allowlist.Log(log)+"\n")); err != nil {
			return err
		}
	}
	if err := archive.Close(); err != nil {
		return err
	}
	return packed.Close()
}

func (d *doctor) bundleFindings(ctx context.Context, here bool) []byte {
	if here {
		return bundleJSON(allowlist.Copy(allowlist.Finding, d.Check(ctx)))
	}
	lines, err := checkup.CheckNodes(ctx, d.p, nil)
	if err != nil {
		return bundleError(err, reason.FromError(err))
	}
	return bundleJSON(allowlist.Copy(allowlist.Finding, lines))
}

func bundleProblems(ctx context.Context, node *client.Client) []byte {
	ctx, cancel := context.WithTimeout(ctx, doctorTimeout)
	defer cancel()
	ctx, marks := api.CollectErrors(ctx)
	swarm, err := health.Read(ctx, node, api.New(node), nil)
	if err != nil {
		return bundleError(err, marks.Message(err))
	}
	_, problems := health.Public(swarm, time.Now())
	return bundleJSON(problems)
}

func bundleResponse(ctx context.Context, node *client.Client, path string, list allowlist.List) []byte {
	ctx, cancel := context.WithTimeout(ctx, doctorTimeout)
	defer cancel()
	ctx, marks := api.CollectErrors(ctx)
	answer, err := api.Ask[json.RawMessage](ctx, api.New(node), api.Request{Method: http.MethodGet, Path: path})
	if err != nil {
		return bundleError(err, marks.Message(err))
	}
	listed, err := list.Reduce(answer)
	if err != nil {
		return bundleError(err, reason.FromError(err))
	}
	var text bytes.Buffer
	if err := json.Indent(&text, listed, "", "  "); err != nil {
		return bundleError(err, reason.FromError(err))
	}
	return text.Bytes()
}

func bundleJSON(listed any) []byte {
	text, err := json.MarshalIndent(listed, "", "  ")
	if err != nil {
		return bundleError(err, reason.FromError(err))
	}
	return append(text, '\n')
}

// bundleError returns the content of a file for which there is no answer. message is the error with its marks.
func bundleError(err error, message reason.Message) []byte {
	if refusal, ok := errors.AsType[*api.Error](err); ok {
		return fmt.Appendf(nil, "%s: %s: %s\n", refusal.Request, refusal.Status, reason.Shown(refusal.Marked))
	}
	return fmt.Appendf(nil, "no answer: %s\n", reason.Shown(message))
}
