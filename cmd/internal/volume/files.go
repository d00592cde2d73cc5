package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
)

const fileTable = "table {{.Type}}\t{{.Mode}}\t{{.Owner}}\t{{.Size}}\t{{.Modified}}\t{{.Path}}"

func filesCommand(p *command.Program) *cli.Command {
	choice := snapshotChoice{asTaken: true}
	var list command.ListFlags
	var on string
	return &cli.Command{
		Name: "files", Usage: "Show the files of a volume, or of a snapshot", ArgsUsage: "VOLUME [PATH]",
		Description: "Without --snapshot it shows the newest. For a volume without snapshots, such as a fork, it " +
			"shows the present\nfiles. PATH is a file or directory, from the volume's root.\n" + refUsage,
		Flags: []cli.Flag{
			choice.dataDirFlag(),
			flags.String(&list.Format, "format", command.FormatUsage),
			flags.String(&on, "node", "Node whose volume it is, if several have their own"),
			choice.offSiteFlag(),
			flags.Bool(&list.Quiet, "quiet,q", "Print only the paths"),
			choice.idFlag(),
		},
		Action: func(c *cli.Context) error {
			r, badRef := parseRef(c.Args().First(), on)
			top, badPath := pathIn(r.volume, cmp.Or(c.Args().Get(1), "."))
			if err := cmp.Or(command.MinArgs(c, 1), command.MaxArgs(c, 2), notEmpty(c), badRef, badPath); err != nil {
				return err
			}

			var files []snapshot.Entry
			from, err := listFiles(patient(c.Context, p), p, choice, r, func(e *snapshot.Entry) {
				if snapshot.Within(e.Path, top) {
					files = append(files, *e)
				}
			})
			if err != nil {
				return err
			}
			if len(files) == 0 {
				return fmt.Errorf("%q is not in %s: %s", c.Args().Get(1), from, rootHint(c.Args().First()))
			}
			if list.Quiet && (list.Format == "" || list.Format == formatter.TableFormatKey) {
				list.Format = "{{.Path}}"
			}
			header := &fileRow{Header: formatter.SubHeaderContext{
				"Type": "TYPE", "Mode": "MODE", "Owner": "OWNER", "Size": "SIZE", "Modified": "MODIFIED",
				"Path": "PATH", "Link": "LINK",
			}}
			return output.Table(list.Formatter(p, fileTable, ""), header, files,
				func(e snapshot.Entry) formatter.SubContext { return &fileRow{e: e} })
		},
	}
}

// listFiles calls visit for each entry of the chosen snapshot, or of the volume itself if the swarm has no snapshots of
// it. It returns the name of what it has read.
func listFiles(
	ctx context.Context, p *command.Program, choice snapshotChoice, r ref, visit snapshot.Lister,
) (source string, _ error) {
	from, err := choice.choose(ctx, p, r.String())
	if err == nil {
		return from.String(), from.send(ctx, p, true, r.volume, visit)
	}

	namesSnapshot := choice.id != "" || choice.file != "" || choice.dataDir != ""
	if namesSnapshot || r.path != "" || api.StatusOf(err) != http.StatusNotFound {
		return "", r.explain(explainNested(ctx, p, choice, r, err))
	}

	node, failure := p.Client()
	if failure != nil {
		return "", failure
	}
	live, failure := findLive(ctx, node, r)
	if failure != nil {
		return "", errors.Join(err, failure)
	}
	live.quiet = true
	return "volume " + r.volume, live.send(ctx, p, visit)
}

// rootHint is for a path that a volume lacks, which is often the path that the container sees.
func rootHint(volume string) string {
	return "paths start at the volume's root, without the directory where a task mounts it; `meshswarm volume files " +
		volume + "` lists them"
}

// pathIn returns the entry's path for a path that a user has given from a volume's root.
func pathIn(volume, given string) (string, error) {
	if given == "" || snapshot.Within(path.Clean(given), "..") {
		return "", fmt.Errorf("%q is not a path inside the volume", given)
	}
	return path.Join(volume, path.Clean(given)), nil
}

// pathsIn is pathIn for several paths.
func pathsIn(volume string, given []string) (paths []string, err error) {
	paths = make([]string, len(given))
	for i := range given {
		if paths[i], err = pathIn(volume, given[i]); err != nil {
			return nil, err
		}
	}
	return paths, nil
}

// fileRow has the columns of volume files; its methods are the fields of --format.
type fileRow struct {
	formatter.HeaderContext
	e snapshot.Entry
}

var typeNames = map[snapshot.Type]string{
	snapshot.Dir: "directory", snapshot.File: "file", snapshot.Symlink: "symlink", snapshot.HardLink: "hardlink",
	snapshot.CharDevice: "device", snapshot.BlockDevice: "device", snapshot.FIFO: "fifo", snapshot.Socket: "socket",
}

// MarshalJSON implements json.Marshaler: an object of all columns.
func (r *fileRow) MarshalJSON() ([]byte, error) { return formatter.MarshalJSON(r) }

func (r *fileRow) Type() string     { return typeNames[r.e.Type] }
func (r *fileRow) Mode() string     { return fmt.Sprintf("%04o", r.e.Mode) }
func (r *fileRow) Owner() string    { return fmt.Sprintf("%d:%d", r.e.UID, r.e.GID) }
func (r *fileRow) Modified() string { return r.e.ModTime.Local().Format(time.DateTime) }
func (r *fileRow) Path() string     { return fromRoot(r.e.Path) }

func (r *fileRow) Size() string {
	if r.e.Type != snapshot.File {
		return "-"
	}
	return units.BytesSize(float64(r.e.Size))
}

func (r *fileRow) Link() string {
	if r.e.Type == snapshot.HardLink {
		return fromRoot(r.e.Link)
	}
	return r.e.Link
}

// fromRoot is the inverse of pathIn.
func fromRoot(entry string) string {
	_, rest, _ := strings.Cut(entry, "/")
	return cmp.Or(rest, ".")
}
