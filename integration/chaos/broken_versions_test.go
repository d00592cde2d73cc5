package chaos

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// breakages each replace a text in a file of testdata/orders.txtar. The report has to name the cause.
var breakages = []struct{ name, file, old, new, cause string }{
	{"a crash", "orders/urls.py", "import path", "import paths", "ImportError"},
	{"a bad migration", "orders/migrations/0002_amount.py", "", `from django.db import migrations
class Migration(migrations.Migration):
    dependencies = [("orders", "0001_initial")]
    operations = [migrations.RunSQL("alter table orders_order add amount int not null")]
`, "contains null values"},
	{"status 500", "orders/urls.py", `order_by("id")`, `order_by("number")`, "500"},
	{"a wrong port", "gunicorn.conf.py", "8000", "8080", "8080"},
	{"a missing variable", "orders/settings.py", `"only for tests"`, `__import__("os").environ["KEY"]`, "KeyError"},
}

// orders is the developer of a Django project with default settings.
type orders struct {
	*laptop
	fetch func(path string) (string, error)
}

// TestBrokenVersions: after an upload to a new ./media, a rollback hides no file. And after each broken version, all
// services are back on the earlier one without a command.
func TestBrokenVersions(t *testing.T) {
	skiptest.NotInCI(t)
	o := newOrders(t)
	o.must("deploy", "shop")

	o.replace("compose.yaml", "volumes: []", "volumes: [./media:/app/media]")
	if out := o.must("deploy", "shop"); strings.Contains(out, "different nodes") {
		t.Error("the deploy says that web and worker do not share the new ./media")
	}
	if out := o.must("stack", "rollback", "--dry-run", "shop"); strings.Contains(out, "keeps ./media") {
		t.Error("a rollback would keep ./media, although it is empty")
	}
	o.wantPage("/upload/tea", "saved")

	if out := o.must("stack", "rollback", "shop"); !strings.Contains(out, "shop_web keeps ./media") {
		t.Error("the rollback does not say that ./media stays")
	}
	o.wantPage("/", "good tea")
	o.must("deploy", "shop")
	o.rollBackMountedCode()
	o.rollBackWrongVolume()

	for _, b := range breakages {
		specs, files := o.specs(), maps.Clone(o.project.files)
		o.replace("orders/__init__.py", "good", "bad")
		o.replace(b.file, b.old, b.new)

		outage := o.watchSite("good tea")
		out, succeeded := o.run("deploy", "shop")
		if succeeded || !strings.Contains(out, b.cause) {
			t.Fatalf("the deploy with %s has to fail, and name %q", b.name, b.cause)
		}

		o.wantPage("/", "good tea")
		t.Logf("with %s, the site was down for %.0f s", b.name, outage().Seconds())
		o.checkSpecs("after "+b.name, specs)
		if version := o.must("exec", "shop_worker", "cat", "orders/__init__.py"); !strings.Contains(version, "good") {
			t.Fatalf("after %s, the worker has %s", b.name, version)
		}

		o.revert(files)
	}
	o.must("deploy", "shop")
}

// rollBackMountedCode takes back a mount of the source code, in which Python has written its bytecode.
func (o *orders) rollBackMountedCode() {
	files := maps.Clone(o.project.files)
	o.replace("compose.yaml", "[./media:", "[./orders:/app/orders, ./media:")
	o.replace("orders/__init__.py", "good", "bad")
	o.must("deploy", "shop")
	o.wantPage("/", "bad tea")

	o.must("stack", "rollback", "shop")
	o.wantPage("/", "good tea")
	o.revert(files)
}

// rollBackWrongVolume takes back a volume in the place of ./media, which has only what the image has put there.
func (o *orders) rollBackWrongVolume() {
	files := maps.Clone(o.project.files)
	o.replace("compose.yaml", "[./media:", "[wrong:")
	o.replace("compose.yaml", "\n  data:\n", "\n  data:\n  wrong:\n")
	o.replace("orders/urls.py", `order_by("id")`, "none()")
	if out := o.must("deploy", "shop"); !strings.Contains(out, "the last mount of volume shop_media") {
		o.t.Error("the deploy does not say that it leaves the uploads behind")
	}

	o.must("stack", "rollback", "shop")
	o.wantPage("/", "good tea")
	o.revert(files)
}

func newOrders(t *testing.T) *orders {
	builder := images.Builder{Dir: "bin/images", Out: t.Output()}
	if _, err := builder.File(images.Django); err != nil {
		skiptest.Lacks(t, "%v", err)
	}

	o := &orders{laptop: newLaptop(t)}
	o.UseWebPorts(t)
	check(t, builder.Ensure(t.Context(), o.node, images.Django))

	project, err := txtar.ParseFile("integration/chaos/testdata/orders.txtar")
	check(t, err)
	for _, f := range project.Files {
		o.project.commit(f.Name, string(f.Data))
	}
	return o
}

func (o *orders) replace(file, old, new string) {
	o.project.commit(file, strings.Replace(o.project.files[file], old, new, 1))
}

// revert gives the checkout its earlier files.
func (o *orders) revert(earlier map[string]string) {
	for file, text := range maps.Clone(o.project.files) {
		if old, existed := earlier[file]; !existed {
			o.project.remove(file)
		} else if old != text {
			o.project.commit(file, old)
		}
	}
}

// page requests a path of the site through the worker node.
func (o *orders) page(path, want string) error {
	if o.fetch == nil {
		_, secure := o.SiteCA(o.t)
		transport := lab.SiteTransport(2, secure, false)
		o.fetch = func(path string) (string, error) {
			return lab.FetchWith(transport, "https://orders.test:"+lab.HTTPSPort+path, 5*time.Second)
		}
	}

	if got, err := o.fetch(path); err != nil || got != want {
		return fmt.Errorf("got %.100q, want %q: %w", got, want, lab.ErrOr(err))
	}
	return nil
}

func (o *orders) wantPage(path, want string) {
	o.t.Helper()
	lab.Eventually(o.t, time.Minute, "the page "+path, func() error { return o.page(path, want) })
}

// watchSite requests the home page until stop is called, which returns the longest time between two right answers.
func (o *orders) watchSite(want string) (stop func() time.Duration) {
	ctx, cancel := context.WithCancel(o.t.Context())
	result := make(chan time.Duration, 1)

	go func() {
		var longest time.Duration
		for last := time.Now(); ; {
			select {
			case <-ctx.Done():
				result <- max(longest, time.Since(last))
				return
			case <-time.After(500 * time.Millisecond):
			}

			if o.page("/", want) == nil {
				longest, last = max(longest, time.Since(last)), time.Now()
			}
		}
	}()

	return func() time.Duration {
		cancel()
		return <-result
	}
}
