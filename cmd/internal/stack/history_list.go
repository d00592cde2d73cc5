package stack

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	historyTable = "table {{.Number}}\t{{.Time}}\t{{.User}}\t{{.Outcome}}\t{{.Images}}\t{{.Notes}}\t{{.Changes}}" +
		"\t{{.Commit}}"
	// imageTimeout limits the search for all images of a history. It is longer than a manager waits for a registry
	// before it answers with its own image.
	imageTimeout = 15 * time.Second
	listWidth    = 60
)

func historyCommand(p *command.Program) *cli.Command {
	var list command.ListFlags
	var whole, withReasons bool
	return &cli.Command{
		Name: "history", Usage: "Show a stack's last ten deploys", ArgsUsage: "STACK",
		Flags: []cli.Flag{
			flags.String(&list.Format, "format", command.FormatUsage),
			flags.Bool(&whole, "no-trunc", "Show all images and changes, and the whole errors"),
			&cli.BoolFlag{Name: "with-reasons", Hidden: true, Destination: &withReasons}, // for the dashboard
		},
		Action: p.OnNode(0, func(c *cli.Context, node *client.Client) error {
			name, err := stackName(c)
			if err != nil {
				return err
			}
			ctx, stop := p.ReadAhead(c.Context, node, stateReads(node, name)...)
			defer stop()

			history, have, err := readDeploys(ctx, node, name)
			if err != nil {
				return err
			}
			gone := goneImages(c.Context, node, have, history...)
			var rows []deployRow
			current := currentDeploy(history)
			for i, d := range slices.Backward(history) {
				row := deployRow{d: d, current: d.Number == current, withReasons: withReasons}
				row.whole = whole || list.Format != ""
				row.changes, row.images = have.changesOf(history[:i], d)
				row.gone = append(have.goneContents(d), gone(d)...)
				rows = append(rows, row)
			}
			return output.Table(list.Formatter(p, historyTable, ""), &deployRow{
				Header: formatter.SubHeaderContext{"Number": "DEPLOY", "Time": "TIME", "User": "USER",
					"Outcome": "OUTCOME", "Images": "IMAGES", "Notes": "NOTES", "Changes": "CHANGES",
					"Commit": "COMMIT"},
			}, rows, func(r deployRow) formatter.SubContext { return &r })
		}),
	}
}

// readDeploys returns the history of a stack, which is not empty, and the stack's state.
func readDeploys(ctx context.Context, node *client.Client, name string) ([]state.Deploy, *stackState, error) {
	history, err := api.New(node).Deploys(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	have, err := readStack(ctx, node, name)
	switch {
	case err != nil, len(history) > 0:
	case len(have.services) == 0:
		err = fmt.Errorf("nothing found in stack: %s", name)
	default:
		err = fmt.Errorf("stack %s has no history yet: it starts with its next `meshswarm deploy`", name)
	}
	return history, have, err
}

// currentDeploy returns the number of the deploy whose specs the stack has, or 0 (deploy.Current).
func currentDeploy(history []state.Deploy) int {
	entries := make([]*state.Deploy, len(history))
	for i := range history {
		entries[i] = &history[i]
	}
	return deploy.Current(entries)
}

func imagesOf(d state.Deploy) (images []string) {
	for _, s := range d.Services {
		if image := s.Spec.TaskTemplate.ContainerSpec.Image; !slices.Contains(images, image) {
			images = append(images, image)
		}
	}
	return images
}

// shortImage shortens the digest in an image's name.
func shortImage(image string) string {
	if name, digest, pinned := strings.Cut(image, "@sha256:"); pinned {
		return fmt.Sprintf("%s@%.7s", name, digest)
	}
	return image
}

// goneImages looks for the images of deploys, and returns a function that names those of one deploy which neither the
// managers nor a registry have. An image that a service has now, or that needs a login, counts as available.
func goneImages(ctx context.Context, node *client.Client, have *stackState,
	deploys ...state.Deploy) func(state.Deploy) []string {
	ctx, cancel := context.WithTimeout(ctx, imageTimeout)
	defer cancel()
	var gone sync.Map
	var g errgroup.Group
	g.SetLimit(8)
	asked := map[string]bool{}
	for _, s := range have.all {
		asked[pointer.Value(s.Spec.TaskTemplate.ContainerSpec).Image] = true
	}
	for _, d := range deploys {
		for _, image := range slices.DeleteFunc(imagesOf(d), func(image string) bool { return asked[image] }) {
			asked[image] = true
			g.Go(func() error {
				if isImageGone(ctx, node, image) {
					gone.Store(image, true)
				}
				return nil
			})
		}
	}
	_ = g.Wait() // they return no errors
	return func(d state.Deploy) (names []string) {
		for _, image := range imagesOf(d) {
			if _, is := gone.Load(image); is {
				names = append(names, "image "+shortImage(image))
			}
		}
		return names
	}
}

// isImageGone reports whether neither the managers nor a registry have an image. In doubt it reports false.
func isImageGone(ctx context.Context, node *client.Client, image string) bool {
	if _, err := node.ImageInspect(ctx, image); !errdefs.IsNotFound(err) {
		return false // it is there, or a viewer asks
	}
	_, err := node.DistributionInspect(ctx, image, "")
	if err == nil || errdefs.IsConflict(err) || ctx.Err() != nil {
		return false
	}
	needsLogin := errdefs.IsUnauthorized(err) || errdefs.IsPermissionDenied(err)
	cameFromRegistry := strings.Contains(image, "/") && strings.Contains(image, "@")
	isPrivate := needsLogin && cameFromRegistry
	return !isPrivate
}

// goneContents names the secrets and configs of a deploy that have been removed.
func (s *stackState) goneContents(d state.Deploy) (gone []string) {
	for _, k := range stackContents {
		for _, service := range d.Services {
			for _, name := range k.NamesIn(&service.Spec) {
				if _, err := named(*k.listIn(s), name); err != nil && !slices.Contains(gone, k.Name+" "+name) {
					gone = append(gone, k.Name+" "+name)
				}
			}
		}
	}
	return gone
}

// deployRow has the columns of stack history; its methods are the fields of --format.
type deployRow struct {
	formatter.HeaderContext
	d                     state.Deploy
	images, changes, gone []string
	whole, current        bool
	// withReasons adds the reason.Table of Notes to the JSON.
	withReasons bool
}

// MarshalJSON implements json.Marshaler: an object of all columns.
func (r *deployRow) MarshalJSON() ([]byte, error) {
	text, err := formatter.MarshalJSON(r)
	if err != nil || !r.withReasons {
		return text, err
	}
	var columns map[string]any
	if err := json.Unmarshal(text, &columns); err != nil {
		return nil, err
	}
	columns["Reasons"] = reason.TableOf(r.notes())
	return json.Marshal(columns)
}

// Number is the argument for stack rollback.
func (r *deployRow) Number() string { return strconv.Itoa(r.d.Number) }

// Time is when the deploy began, in this machine's zone.
func (r *deployRow) Time() string { return r.d.CreatedAt.Local().Format("2006-01-02 15:04:05 MST") }

// User is the user who made the deploy, as the managers identified them.
func (r *deployRow) User() string { return output.OneLine(r.d.User) }

// Commit is the Git commit that was deployed.
func (r *deployRow) Commit() string { return r.d.Commit }

// Outcome is a state.Outcome.
func (r *deployRow) Outcome() string { return string(r.d.Outcome) }

// Images are those of all services. The ones that the deploy has changed come first.
func (r *deployRow) Images() string {
	var names []string
	for _, image := range r.images {
		names = append(names, shortImage(image))
	}
	return r.list(names)
}

// Changes name the services that the deploy has changed, each with what has changed in it.
func (r *deployRow) Changes() string { return r.list(r.changes) }

// list joins the items of a column, and counts those that do not fit.
func (r *deployRow) list(items []string) string {
	for i := 1; i < len(items) && !r.whole; i++ {
		if shown := strings.Join(items[:i], ", "); len(shown+items[i]) > listWidth {
			return fmt.Sprintf("%s and %d more", r.shorten(shown), len(items)-i)
		}
	}
	return r.shorten(strings.Join(items, ", "))
}

// shorten makes a text fit into a column.
func (r *deployRow) shorten(text string) string {
	text = output.OneLine(text)
	if r.whole {
		return text
	}
	return output.Ellipsis(text, listWidth)
}

// Notes say what kind of entry it is, what it lacks for a rollback, and why it has failed.
func (r *deployRow) Notes() string { return r.notes().String() }

func (r *deployRow) notes() reason.Message {
	var notes []string
	if r.current {
		notes = append(notes, "current")
	}
	if r.d.Found {
		notes = append(notes, "what ran before the first recorded deploy")
	} else if r.d.Restores != 0 {
		notes = append(notes, fmt.Sprintf("rollback to %d", r.d.Restores))
	}
	for _, what := range r.gone {
		notes = append(notes, what+" is gone")
	}
	if run := r.d.Run; run != nil {
		if run.Phase == state.PhaseQueued {
			notes = append(notes, "queued")
		}
		var stayed []string
		for _, s := range run.Stayed {
			stayed = append(stayed, s.Name)
		}
		switch {
		case run.Undone && len(stayed) > 0:
			notes = append(notes, "undone except for "+strings.Join(stayed, ", "))
		case run.Undone:
			notes = append(notes, "undone")
		case len(stayed) > 0:
			notes = append(notes, "differs in "+strings.Join(stayed, ", "))
		}
		if len(run.Protected) > 0 {
			notes = append(notes, "its protections stay in "+strings.Join(run.Protected, ", "))
		}
	}
	var parts []reason.Message
	for _, note := range notes {
		parts = append(parts, reason.Public(output.OneLine(note)))
	}
	if r.d.Error != "" {
		parts = append(parts, r.d.Reasons.Of(r.d.Error).Clipped(r.shorten(r.d.Error)))
	}
	return reason.Join(parts, "; ")
}
