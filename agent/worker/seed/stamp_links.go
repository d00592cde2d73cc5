package seed

import (
	"encoding/hex"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// Linux allows no attributes of users on a symbolic link, so its directory has the stamp.

// linksAttribute has a stamp for each link of a seed in the directory: the pathHash, the start of the link's hash, and
// one of the bytes trackedLink and untrackedLink.
const linksAttribute = "user.meshswarm.links"

const (
	trackedLink, untrackedLink = 't', 'u'

	linkHashSize  = 8
	linkStampSize = pathHashSize + linkHashSize + 1
	// maxLinkStamps keeps the attribute within half of what ext4 allows for all attributes of a directory. The volume
	// may move to such a file system, and owners and ACLs need room, too.
	maxLinkStamps = 120
)

// stampLinks gives each directory the stamps of its recorded links. As in stamp, errors are ignored.
func (m *merge) stampLinks() {
	stamps := map[string][]byte{}
	for _, files := range m.Record.seeds() {
		for name, e := range files {
			if e.Kind == Link {
				stamps[path.Dir(name)] = nil // it may have lost its last link
			}
		}
	}

	for _, name := range m.result.Files.Names() {
		e, dir := m.result.Files[name], path.Dir(name)
		if e.Kind == Link && len(stamps[dir]) < maxLinkStamps*linkStampSize {
			stamps[dir] = append(stamps[dir], linkStamp(name, e)...)
		}
	}

	for dir, value := range stamps {
		m.setLinkStamps(dir, value)
	}
}

func linkStamp(name string, e Entry) []byte {
	sum := make([]byte, linkHashSize)
	whole, _ := hex.DecodeString(e.Hash) // Read has encoded it
	copy(sum, whole)

	origin := byte(trackedLink)
	if !e.IsTracked() {
		origin = untrackedLink
	}
	return slices.Concat([]byte(pathHash(name)), sum, []byte{origin})
}

func (m *merge) setLinkStamps(dir string, value []byte) {
	if found, err := m.look(dir); err != nil || found.Kind != Directory {
		return
	}
	f, err := m.root.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return
	}
	defer f.Close()

	if len(value) == 0 {
		_ = unix.Fremovexattr(int(f.Fd()), linksAttribute)
		return
	}
	_ = unix.Fsetxattr(int(f.Fd()), linksAttribute, value, 0)
}

// linkStamps has the links of one directory by their pathHash, each with only the start of its hash.
type linkStamps map[string]Entry

func readLinkStamps(root *os.Root, dir string) linkStamps {
	f, err := root.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil
	}
	defer f.Close()

	value := make([]byte, maxLinkStamps*linkStampSize)
	n, err := unix.Fgetxattr(int(f.Fd()), linksAttribute, value)
	if err != nil || n%linkStampSize != 0 {
		return nil
	}

	links := linkStamps{}
	for one := range slices.Chunk(value[:n], linkStampSize) {
		e := Entry{Kind: Link, Hash: hex.EncodeToString(one[pathHashSize:][:linkHashSize])}
		if one[linkStampSize-1] != trackedLink {
			e.Origin, e.Stray = projectfiles.Untracked, true
		}
		links[string(one[:pathHashSize])] = e
	}
	return links
}

// entry returns a link as a seed has written it, or the zero Entry if none has. It takes the rest of the hash from the
// candidate that matches. If none does, the short hash differs from all of them, as the whole one would.
func (links linkStamps) entry(name string, candidates ...Entry) Entry {
	e := links[pathHash(name)]
	for _, c := range candidates {
		if e.Kind == Link && c.Kind == Link && strings.HasPrefix(c.Hash, e.Hash) {
			e.Hash = c.Hash
		}
	}
	return e
}
