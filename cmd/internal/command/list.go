package command

import (
	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/cli/cli/config"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
)

// ListFlags are the flags of the commands that print a table.
type ListFlags struct {
	Quiet     bool
	NoTrunc   bool
	NoResolve bool
	Format    string
	Filter    flags.FilterOption
}

// FormatUsage is the help of --format for commands that print tables.
const FormatUsage = `Format the output: "table", "table TEMPLATE", "json" or a Go template`

// Flags declares --filter, --format and --quiet. The parameter is the help text of --quiet.
func (f *ListFlags) Flags(quiet string) []cli.Flag {
	f.Filter = flags.NewFilterOption()
	return []cli.Flag{
		flags.Var(&f.Filter, "filter,f", "Filter the output (key=value)"),
		flags.String(&f.Format, "format", FormatUsage),
		flags.Bool(&f.Quiet, "quiet,q", quiet),
	}
}

// TruncFlag declares --no-trunc.
func (f *ListFlags) TruncFlag() cli.Flag {
	return flags.Bool(&f.NoTrunc, "no-trunc", "Do not truncate the output")
}

// ResolveFlag declares --no-resolve.
func (f *ListFlags) ResolveFlag() cli.Flag {
	return flags.Bool(&f.NoResolve, "no-resolve", "Print IDs instead of names")
}

// Formatter chooses the output: the command's own table, only the IDs, JSON, or a template of the user, from the flag
// or from Docker's settings. setting is the table's key in config.json, if it has one.
func (f *ListFlags) Formatter(p *Program, table, setting string) formatter.Context {
	format := formatter.Format(f.Format)
	if f.Format == "" && !f.Quiet {
		format = formatter.Format(p.presetFormat(setting))
	}
	if format == "" || format == formatter.TableFormatKey {
		format = formatter.Format(table)
		if f.Quiet {
			format = formatter.DefaultQuietFormat
		}
	}
	out := p.Out
	if !format.IsTable() {
		out = output.DataStream(out)
	}
	return formatter.Context{Output: out, Format: format, Trunc: !f.NoTrunc}
}

// presetFormat is the format that the user's config.json (Docker's, in DOCKER_CONFIG or ~/.docker) has under a key, or
// "".
func (p *Program) presetFormat(key string) string {
	file := config.LoadDefaultConfigFile(p.Err)
	return map[string]string{
		"servicesFormat": file.ServicesFormat, "tasksFormat": file.TasksFormat, "nodesFormat": file.NodesFormat,
		"networksFormat": file.NetworksFormat, "volumesFormat": file.VolumesFormat,
		"secretFormat": file.SecretFormat, "configFormat": file.ConfigFormat,
	}[key]
}
