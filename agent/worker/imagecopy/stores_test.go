package imagecopy

import (
	"runtime"
	"strings"
	"testing"
)

// An image can be copied between engines with different stores, and is found by every name and digest that services may
// use. It is copied only once.
func TestCopyBetweenStores(t *testing.T) {
	oci, configs, ociData := builtOCI(t, map[string]string{runtime.GOARCH: "mine", "other": "theirs"}, "shop:1")
	classic, classicData := built(t, "layer")
	registry := "sha256:" + hashOf("the registry's manifest")
	for name, tt := range map[string]struct {
		from, to func(*fakeEngine)
		id       string
		data     []byte
		ref      string // what the service calls it
		want     string // its ID at the other engine, empty for any
	}{
		"classic":                         {id: classic, data: classicData, ref: "shop:1", want: classic},
		"classic, of a registry":          {id: classic, data: classicData, ref: "shop:1@" + registry, want: classic},
		"classic, by a registry's digest": {id: classic, data: classicData, ref: "shop@" + registry, want: classic},
		"classic to containerd":           {to: inContainerd, id: classic, data: classicData, ref: "shop:1@" + classic},
		"containerd": {
			from: inContainerd, to: inContainerd, id: oci, data: ociData, ref: "shop:1@" + oci, want: oci,
		},
		"containerd to classic": {
			from: inContainerd, id: oci, data: ociData, ref: "shop:1@" + oci, want: configs[runtime.GOARCH],
		},
		"containerd to classic, by name": {
			from: inContainerd, id: oci, data: ociData, ref: "shop:1", want: configs[runtime.GOARCH],
		},
	} {
		inBothWays(t, name, func(t *testing.T, n []*node) {
			for i, set := range []func(*fakeEngine){tt.from, tt.to} {
				if set != nil {
					set(n[i].engine)
				}
			}
			n[0].engine.add(tt.id, tt.data)
			own, err := n[1].Copy(t.Context(), tt.id, tt.ref, silent)
			if err != nil || (tt.want != "" && own != tt.want) {
				t.Fatalf("it is %s there, not %s: %v", own, tt.want, err)
			}
			for _, ref := range []string{tt.ref, tt.id} {
				if found, use, err := Lookup(t.Context(), n[1].engine, ref); err != nil || found.ID != own ||
					strings.HasPrefix(use, digestRepository) {
					t.Errorf("%s finds %q, called %q: %v", ref, found.ID, use, err)
				}
			}
			if again, err := n[1].Copy(t.Context(), tt.id, tt.ref, silent); again != own || err != nil ||
				n[0].engine.saves != 1 {
				t.Errorf("the second time: %s, %v, after %d transfers", again, err, n[0].engine.saves)
			}
		})
	}
}

// inBothWays runs a test with a manager and a worker that exchange layers, and again with disks too small for that.
func inBothWays(t *testing.T, name string, test func(*testing.T, []*node)) {
	t.Run(name+"/layers", func(t *testing.T) {
		_, nodes := newWorld(t, 1, 1)
		test(t, nodes)
	})
	t.Run(name+"/archive", func(t *testing.T) {
		_, nodes := newWorld(t, 1, 1)
		for _, n := range nodes {
			n.staging.free = func(string) (int64, error) { return 0, nil }
		}
		test(t, nodes)
	})
}

func inContainerd(e *fakeEngine) { e.containerd = true }

// A manager's image is pulled by its digest, and not by a name that may refer to another image in the registry. This
// also works if the engine has digests for images that were never in a registry.
func TestReference(t *testing.T) {
	id, data := built(t, "layer")
	oci, _, ociData := builtOCI(t, map[string]string{runtime.GOARCH: "mine"}, "web:1")
	registry := "sha256:" + hashOf("the registry's manifest")
	for name, tt := range map[string]struct {
		set     func(*fakeEngine)
		id      string
		data    []byte
		digests []string
		local   bool
		want    string
	}{
		"built":                {id: id, data: data, local: true, want: "web:1"},
		"built, in containerd": {set: inContainerd, id: oci, data: ociData, want: "web@" + oci},
		"built, in Podman": {
			set:  func(e *fakeEngine) { e.podman = true },
			id:   id,
			data: data,
			want: "docker.io/library/web@sha256:" + hashOf("manifest of "+id),
		},
		"pulled": {
			id: id, data: data, digests: []string{"web@" + registry}, want: "web@" + registry,
		},
		"pulled, and named here": {
			id: id, data: data, digests: []string{"other.example/web@" + registry}, local: true, want: "web:1",
		},
		"pulled, of several digests": {
			id: id, data: data, digests: []string{"web@" + registry, "web@" + id}, want: "web:1",
		},
	} {
		t.Run(name, func(t *testing.T) {
			e := newFakeEngine()
			if tt.set != nil {
				tt.set(e)
			}
			e.add(tt.id, tt.data, "web:1")
			e.digests[tt.id] = tt.digests
			found, _, err := Lookup(t.Context(), e, "web:1")
			if err != nil || found.Local != tt.local || found.Reference("web:1") != tt.want {
				t.Errorf("local %v, reference %s, not %s: %v", found.Local, found.Reference("web:1"), tt.want, err)
			}
			if pinned := "web:1@" + registry; found.Reference(pinned) != pinned {
				t.Errorf("the reference for %s is %s", pinned, found.Reference(pinned))
			}
		})
	}
}

// Engines report errors in one of two fields.
func TestReadMessages(t *testing.T) {
	for _, text := range []string{
		`{"error":"denied"}`,
		`{"errorDetail":{"code":1,"message":"denied"}}`,
		`{"errorDetail":{"message":"denied"},"error":"denied"}`,
	} {
		if err := ReadMessages(strings.NewReader(`{"status":"Pulling"}`+text), nil); err == nil ||
			err.Error() != "denied" {
			t.Errorf("%s: %v", text, err)
		}
	}
}
