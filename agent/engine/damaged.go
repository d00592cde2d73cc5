package engine

import (
	"fmt"
	"io/fs"
	"os"
	"strings"
	"unicode"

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

// damage is a record that has been set aside. file is its path in the engine's folder.
type damage struct{ file, text string }

// findDamage lists the records that this or an earlier start has set aside.
func (e *Engine) findDamage() {
	for _, kind := range damages {
		files, _ := fs.Glob(os.DirFS(e.cfg.Dir), kind.pattern+jsonfile.Damaged) // fails only for a wrong pattern
		for _, file := range files {
			text := fmt.Sprintf("has set aside a damaged record as %q: %s. Remove that file to end this warning",
				e.path(file), kind.effect)
			e.log.Warn("the built-in engine " + text)
			e.damage = append(e.damage, damage{file, text})
		}
	}
}

// reportDamage returns the records that the user has not removed yet: as labels of the engine, which the node sends to
// the leader, and as warnings for `docker info`.
func (e *Engine) reportDamage() (labels, warnings []string) {
	for _, d := range e.damage {
		if !exists(e.path(d.file)) {
			continue
		}
		warnings = append(warnings, "WARNING: the built-in engine "+d.text)
		if len(labels) < maxDamageLabels && !strings.ContainsFunc(d.file, unicode.IsControl) {
			text := strings.ToValidUTF8(d.text[:min(len(d.text), maxDamageText)], "")
			labels = append(labels, jsonfile.DamagedLabel+d.file+"="+text)
		}
	}
	return labels, warnings
}

// exists reports whether there may be a file. Only the answer that there is none lets callers remove anything.
func exists(path string) bool {
	_, err := os.Lstat(path)
	return !os.IsNotExist(err)
}
