package state

import (
	"bytes"
	"regexp"
	"slices"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// everything is an object of each kind with all fields set.
func everything() []Object {
	cluster, network, service := goldentest.Filled[Cluster](), goldentest.Filled[Network](),
		goldentest.Filled[Service]()
	cluster.Level = 2 // one that this program knows; the golden files have it, so it does not follow Level
	// the store reads them
	network.IPAM.Configs[0].Gateway, service.Endpoint.VirtualIPs[0].Addr = "10.1.2.1", "10.1.2.2/24"
	return []Object{
		&cluster, new(goldentest.Filled[Node]()), &network,
		new(goldentest.Filled[Secret]()), new(goldentest.Filled[Config]()), new(goldentest.Filled[ClusterVolume]()),
		&service, new(goldentest.Filled[Revision]()), new(goldentest.Filled[Task]()),
		new(goldentest.Filled[VolumeSet]()),
		new(goldentest.Filled[Certificate]()),
		new(goldentest.Filled[Part]()),
		new(goldentest.Filled[Deploy]()),
		new(goldentest.Filled[Image]()),
	}
}

// TestGolden: everything that released versions write to logs and snapshots, and send to nodes, keeps its meaning.
func TestGolden(t *testing.T) {
	goldentest.CheckKeys(t, wireBatch{}, snapshotHead{}, snapshotLine{})
	var all []Kind
	for _, o := range everything() {
		all = append(all, o.Kind())
	}
	if !slices.Equal(all, kinds) {
		t.Errorf("everything has the kinds %v, and there are %v", all, kinds)
	}
	first := slices.Index(all, KindTask) + 1 // the kinds of 0.1 share their files; each later one has its own
	checkStored(t, "", everything()[:first])
	for _, o := range everything()[first:] {
		checkStored(t, "-"+string(o.Kind()), []Object{o})
	}
	goldentest.Check(t, "assignments", goldentest.JSON[Assignments]())
	goldentest.Check(t, "delta", goldentest.JSON[Delta]())
	goldentest.Check(t, "volume-set-report", goldentest.JSON[VolumeSetReport]())
	goldentest.Check(t, "volume-grant", goldentest.JSON[VolumeGrant]())
	goldentest.Check(t, "hook", goldentest.JSON[Hook]())
	goldentest.Check(t, "reboot", goldentest.JSON[Reboot]())
	goldentest.CheckWords(t, map[string]any{
		"com.docker.stack.namespace":    LabelStack,
		"com.docker.network.driver.mtu": OptionMTU,
		"meshswarm.version.of":          LabelVersionOf,
		"meshswarm.swarm":               LabelSwarm,
		"meshswarm.node":                LabelNode,
		"meshswarm.task":                LabelTask,
		"meshswarm.host":                LabelHost,
		"meshswarm.service":             LabelService,
		"meshswarm.slot":                LabelSlot,
	})
}

// snapshotLevel matches the level in the head of a snapshot. Like that of an entry, it rises with the program.
var snapshotLevel = regexp.MustCompile(`"Version":\d+,`)

// checkStored compares a log entry and a snapshot of objects with the golden files whose names end in suffix.
func checkStored(t *testing.T, suffix string, objects []Object) {
	b := Batch{Time: t0}
	for _, o := range objects {
		goldentest.CheckKeys(t, o)
		b.Ops = append(b.Ops, Op{Action: Create, Object: o})
		if o.Kind() == KindRevision {
			b.Ops = append(b.Ops, Op{Action: Update, Object: o, Expected: 7, SpecChange: true})
		}
		only, err := newObjectWithKey(o.Kind(), o.Key())
		if err != nil {
			t.Fatal(err)
		}
		b.Ops = append(b.Ops, Op{Action: Delete, Object: only, Expected: 8},
			Op{Action: Verify, Object: only, Expected: 9})
	}
	goldentest.CheckValue(t, "log-entry"+suffix, goldentest.Codec[Batch]{
		Encode: func(b Batch) ([]byte, error) { return b.Encode(Level) },
		Decode: func(data []byte) (Batch, error) {
			b, err := DecodeBatch(data)
			for _, op := range b.Ops {
				dropUnknown(op.Object)
			}
			return b, err
		},
		Text: func(data []byte) ([]byte, error) { return data[1:], nil },
	}, b)
	goldentest.CheckValue(t, "snapshot"+suffix, goldentest.Codec[[]Object]{
		Encode: snapshotOf, Decode: objectsIn, Text: func(data []byte) ([]byte, error) {
			lines := bytes.Split(bytes.TrimSpace(data), []byte("\n"))
			lines[0] = snapshotLevel.ReplaceAll(lines[0], nil)
			// the last has a checksum
			return slices.Concat([]byte("["), bytes.Join(lines[:len(lines)-1], []byte(",")), []byte("]")), nil
		},
	}, objects)
}

func snapshotOf(all []Object) ([]byte, error) {
	e := newEdition()
	for _, o := range all {
		table, err := e.change(o.Kind())
		if err != nil {
			return nil, err
		}
		table.insert(o)
	}
	var buf bytes.Buffer
	err := View{at: e, index: 1 << 40}.Snapshot(&buf)
	return buf.Bytes(), err
}

func objectsIn(snapshot []byte) (all []Object, err error) {
	s := New()
	if err := s.Restore(bytes.NewReader(snapshot)); err != nil {
		return nil, err
	}
	for _, k := range kinds {
		all = append(all, s.View().ByIDPrefix(k, "", 0)...)
	}
	for _, o := range all {
		dropUnknown(o)
	}
	return all, nil
}

// dropUnknown makes an object forget the fields that its type lacks. Otherwise it would write them back, and the test
// would not notice that a field of a released version has another key now, or none.
func dropUnknown(o Object) { o.Head().Stored = nil }
