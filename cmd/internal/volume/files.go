package volume

import (
	"cmp"
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"
	"github.com/urfave/cli/v2"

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
		Name: "files", Usage: "Show the files in a snapshot of a volume", ArgsUsage: "VOLUME [PATH]",
		Description: "Without --snapshot it shows the newest. PATH is a file or directory, from the volume's root.\n" +
			refUsage,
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
			ctx := patient(c.Context, p)
			from, err := choice.choose(ctx, p, r.String())
			if err != nil {
				return r.explain(explainNested(ctx, p, choice, r, err))
			}
			var files []snapshot.Entry
			if err := from.send(ctx, p, true, r.volume, snapshot.Lister(func(e *snapshot.Entry) {
				if snapshot.Within(e.Path, top) {
					files = append(files, *e)
				}
			})); err != nil {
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

// rootHint is for a path that a snapshot lacks, which is often the path that the container sees.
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
