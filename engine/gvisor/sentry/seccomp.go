package sentry

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	_ "unsafe" // for go:linkname

	"gvisor.dev/gvisor/pkg/seccomp"
	"gvisor.dev/gvisor/pkg/seccomp/precompiledseccomp"
	"gvisor.dev/gvisor/pkg/sentry/platform"
	"gvisor.dev/gvisor/runsc/boot/filter"
	filterconfig "gvisor.dev/gvisor/runsc/boot/filter/config"
	"gvisor.dev/gvisor/runsc/config"

	"github.com/meshswarm/meshswarm/internal/durable"
)

// The sentry confines itself with a seccomp filter, and compiling that is half of its start. gVisor's own releases
// contain compiled filters; its Go module has an empty table in their place. So the engine compiles them once for each
// build, with gVisor's compiler and from gVisor's rules, and the sentry fills the table. A sentry that finds no filter
// for its options compiles one, as it would without all this.

const (
	// filtersName is the file beside the sentry's program. Whoever can write it can replace the program, too.
	filtersName = "seccomp.json"
	// filtersVariable passes the file's content on when the sentry executes itself again, in a root without the file.
	filtersVariable = "_MESHSWARM_SECCOMP"
)

// gVisor exports neither of the two. TestFilters fails if one of them changes.

//go:linkname precompiledPrograms gvisor.dev/gvisor/runsc/boot/filter.precompiledPrograms
var precompiledPrograms map[string]precompiledseccomp.Program

//go:linkname filterRules gvisor.dev/gvisor/runsc/boot/filter/config.rules
func filterRules(filter.Options, precompiledseccomp.Values) (allow, deny seccomp.SyscallRules)

// filterOptions returns each set of seccomp options that the engine's sentries may run with.
func filterOptions() (all []filter.Options, err error) {
	systrap, err := platform.Lookup("systrap")
	if err != nil {
		return nil, err
	}
	for _, info := range systrap.PrecompiledSeccompInfo() {
		for _, direct := range []bool{false, true} { // --directfs
			all = append(all, filter.Options{
				Platform:              info,
				HostNetwork:           true,
				HostNetworkRawSockets: true,
				HostFilesystem:        direct,
				CgoEnabled:            config.CgoEnabled,
			})
		}
		all = append(all, filter.Options{Platform: info, CgoEnabled: config.CgoEnabled}) // without namespaces
	}
	return all, nil
}

func filterProgram(o filter.Options, allow, deny seccomp.SyscallRules) *seccomp.Program {
	return &seccomp.Program{
		RuleSets: []seccomp.RuleSet{{Rules: deny.Copy()}, {Rules: allow.Copy(), Action: seccomp.Allow}},
		Options:  filterconfig.SeccompOptions(o),
	}
}

// InstallFilters compiles the filters into the sentry's directory, unless they are there.
func InstallFilters(dir string) error {
	path := filepath.Join(dir, filtersName)
	if data, err := os.ReadFile(path); err == nil && json.Valid(data) {
		return nil
	}
	options, err := filterOptions()
	if err != nil {
		return err
	}
	programs := map[string]precompiledseccomp.Program{}
	for _, o := range options {
		programs[o.ConfigKey()], err = precompiledseccomp.Precompile(o.ConfigKey(), slices.Collect(maps.Keys(o.Vars())),
			func(v precompiledseccomp.Values) *seccomp.Program {
				allow, deny := filterRules(o, v)
				return filterProgram(o, allow, deny)
			})
		if err != nil {
			return fmt.Errorf("compile the filter of system calls: %w", err)
		}
	}
	return durable.WriteJSON(path, programs)
}

// loadFilters gives gVisor the filters in the sentry's directory, if there are any.
func loadFilters(dir string) {
	data := []byte(os.Getenv(filtersVariable)) // gVisor starts the sentry with an empty environment
	if len(data) == 0 {
		data, _ = os.ReadFile(filepath.Join(dir, filtersName))
	}
	var programs map[string]precompiledseccomp.Program
	if json.Unmarshal(data, &programs) != nil {
		return
	}
	_ = os.Setenv(filtersVariable, string(data))
	filter.ListPrecompiled() // makes the empty table, which would otherwise replace ours later
	precompiledPrograms = programs
}
