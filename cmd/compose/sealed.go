package compose

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"
)

// errSealed is why a sealed source cannot use a file.
var errSealed = errors.New("local files cannot be read here: write the content into the Compose file, or deploy it " +
	"with `meshswarm deploy`")

// noFiles is the loader for every file that extends names.
type noFiles struct{}

func (noFiles) Accept(string) bool { return true }
func (noFiles) Dir(string) string  { return "" }

func (noFiles) Load(_ context.Context, file string) (string, error) {
	return "", fmt.Errorf("extends: %s: %w", file, errSealed)
}

// seal keeps compose-go from reading files, and from putting this machine's directories into paths.
func seal(o *loader.Options) {
	o.SkipInclude, o.ResolvePaths = true, false
	o.ResourceLoaders = []loader.ResourceLoader{noFiles{}}
}

// checkSealed refuses what names a file of this machine. It looks at the merged model, so that aliases and variables
// hide nothing.
func (l *load) checkSealed(model map[string]any) error {
	refuse := func(at ...string) { l.errorAt(at, "%s: %w", strings.Join(at, "."), errSealed) }
	each := func(section string, check func(name string, object map[string]any)) {
		objects, _ := model[section].(map[string]any)
		for _, name := range slices.Sorted(maps.Keys(objects)) {
			object, _ := objects[name].(map[string]any)
			check(name, object)
		}
	}
	if model["include"] != nil {
		refuse("include")
	}
	for _, section := range []string{"secrets", "configs"} {
		each(section, func(name string, object map[string]any) {
			if object["file"] != nil {
				refuse(section, name, "file")
			}
		})
	}
	each("services", func(name string, service map[string]any) {
		for _, key := range []string{"env_file", "label_file"} {
			if service[key] != nil {
				refuse("services", name, key)
			}
		}
		mounts, _ := service["volumes"].([]any)
		for _, one := range mounts {
			m, _ := one.(map[string]any)
			if source, _ := m["source"].(string); m["type"] == "bind" && !path.IsAbs(source) {
				l.errorAbout([]string{"services", name, "volumes"}, "the file has no directory that %s could be "+
					"relative to: write the absolute path on the node", source)
			}
		}
	})
	return errors.Join(l.problems...)
}
