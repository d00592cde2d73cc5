package engine

import (
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"strings"
	"unicode"

	"github.com/docker/docker/pkg/stringid"

	"github.com/meshswarm/meshswarm/engine/imagestore"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
)

// A damaged record concerns only its own object. The code that reads it sets it aside (jsonfile.SetAside), and goes on
// with what the files show. The engine reports the record until the user removes it.

// damages says what follows from the loss of each kind of record, by the pattern of its path.
var damages = []struct{ pattern, effect string }{
	{volumesDir + "/*/" + volumeFile, "the volume has kept its files, and lost its labels"},
	{imagesDir + "/images.json", "its images have lost their names, so pull or tag them again"},
	{formatFile, "it has been replaced"},
	{"c/*/" + containerFile, "the container is gone, and the files that it wrote stay in that directory until the " +
		"node's first start without the record"},
}

const (
	// The leader refuses a node that has hundreds of labels, or one of more than 512 bytes.
	maxDamageLabels = 10
	maxDamageText   = 512
)

// damage describes a record that has been set aside, or a damaged image. file is relative to the engine's directory and
// names the label; path is the record's full path; text is the warning.
type damage struct{ file, path, text string }

// findDamage lists the records that this or an earlier start has set aside.
func findDamage(dir engineDir, log *slog.Logger) (all []damage) {
	for _, kind := range damages {
		files, _ := fs.Glob(os.DirFS(string(dir)), kind.pattern+jsonfile.Damaged) // fails only for a wrong pattern
		for _, file := range files {
			text := fmt.Sprintf("has set aside a damaged record as %q: %s. Remove that file to end this warning",
				dir.path(file), kind.effect)
			log.Warn("the built-in engine " + text)
			all = append(all, damage{file, dir.path(file), text})
		}
	}
	return all
}

// damagedImages lists the images that need a repair.
func damagedImages(store *imageStore) (all []damage) {
	for _, image := range imagestore.Damaged(store.Store) {
		name := stringid.TruncateID(image.ID.String())
		key := imagesDir + "/" + name
		if len(image.RepoTags) > 0 {
			name = image.RepoTags[0]
		}
		text := fmt.Sprintf("has a damaged image %q: repair it with `meshswarm image pull` or `image load` on that "+
			"node, and then replace its tasks with `meshswarm service update --force`. The node's log says what has "+
			"changed", name)
		all = append(all, damage{file: key, text: text})
	}
	return all
}

// reportDamage returns the damaged images, and the records that the user has not removed yet: as labels of the engine,
// which the node sends to the leader, and as warnings for `docker info`.
func reportDamage(store *imageStore, records []damage) (labels, warnings []string) {
	records = slices.DeleteFunc(slices.Clone(records), func(d damage) bool { return !exists(d.path) })
	for _, d := range append(damagedImages(store), records...) {
		warnings = append(warnings, "WARNING: the built-in engine "+d.text)
		if len(labels) < maxDamageLabels && !strings.ContainsFunc(d.file, unicode.IsControl) {
			text := strings.ToValidUTF8(d.text[:min(len(d.text), maxDamageText)], "")
			labels = append(labels, jsonfile.DamagedLabel+d.file+"="+text)
		}
	}
	return labels, warnings
}

// exists reports whether a file may exist. Any error but "not found" counts as true, because callers remove data when
// the answer is false.
func exists(path string) bool {
	_, err := os.Lstat(path)
	return !os.IsNotExist(err)
}
