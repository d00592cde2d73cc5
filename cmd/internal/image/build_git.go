package image

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

var (
	// gitURL matches what Docker takes for a repository. No part of it can be an option of git or ssh.
	gitURL = lazyregexp.New(`^(https?://\S+\.git/?|(git|ssh)://[^-\s]\S*|git@[^-\s]\S*:\S+)$`)
	// urlLogin matches the login in a URL, even if the password has a slash that is not escaped.
	urlLogin = lazyregexp.New(`://([^/\s]*|[^/\s:]*:\d*[^/\d\s]\S*)@`)
	// gitLocation matches the variables with which a Git hook would point git at the user's own repository.
	gitLocation = lazyregexp.New(`^GIT_(DIR|WORK_TREE|INDEX_FILE|COMMON_DIR|NAMESPACE|QUARANTINE_PATH|` +
		`OBJECT_DIRECTORY|ALTERNATE_OBJECT_DIRECTORIES)=`)
)

// WithoutLogins removes the user names and passwords from the URLs in a text.
func WithoutLogins(text string) string { return urlLogin.ReplaceAllString(text, "://") }

// gitContext is a context of the form URL#REF:SUBDIRECTORY.
type gitContext struct {
	url, ref, subdir string
	// login is the server's URL with the user and password, if there is one. The field url then has neither.
	login string
}

// newGitContext parses a context, and checks that git is installed.
func newGitContext(from string) (g gitContext, err error) {
	address, fragment, _ := strings.Cut(from, "#")
	ref, subdir, _ := strings.Cut(fragment, ":")
	g = gitContext{url: address, ref: cmp.Or(ref, "HEAD"), subdir: filepath.Join(".", subdir)}
	if strings.HasPrefix(address, "github.com/") {
		g.url = "https://" + strings.TrimSuffix(strings.TrimSuffix(address, "/"), ".git") + ".git"
	}
	u, invalid := url.Parse(g.url)
	_, missing := exec.LookPath("git")
	from = WithoutLogins(from)
	switch {
	case invalid != nil && !strings.HasPrefix(address, "git@"):
		return g, fmt.Errorf("%s is not a valid URL: escape special characters in its login, such as / as %%2F", from)
	case !gitURL.MatchString(g.url):
		return g, fmt.Errorf("%s is not a Git repository, and the built-in engine cannot download archives: end a "+
			"repository's URL with .git, or unpack the archive and name the directory", from)
	case strings.ContainsAny(g.ref[:1], "-+^"):
		return g, fmt.Errorf("%s: write a branch, a tag or a full commit ID after the #", from)
	case !filepath.IsLocal(g.subdir):
		return g, fmt.Errorf("%s: write a directory inside the repository after the colon", from)
	case missing != nil:
		return g, fmt.Errorf("%s needs git on this machine: install it, or name a directory with the files", from)
	case strings.HasPrefix(g.url, "http"):
		if _, has := u.User.Password(); has {
			g.login, u.User = (&url.URL{Scheme: u.Scheme, User: u.User, Host: u.Host}).String(), nil
			g.url = u.String()
		}
	}
	return g, nil
}

// cloneContexts clones the Git contexts of a build into the directory temp, and lists the files of all its contexts.
func cloneContexts(ctx context.Context, b compose.Build, temp string, out io.Writer) (_ *buildContext, err error) {
	local := func(from, dockerfile string) (string, error) {
		if !isRemote(from) || strings.HasPrefix(from, compose.ImageContext) {
			return from, nil
		}
		g, err := newGitContext(from)
		if err != nil {
			return "", err
		}
		fmt.Fprintln(out, "Cloning", WithoutLogins(from))
		dir, err := os.MkdirTemp(temp, "")
		if err == nil {
			err = g.clone(ctx, dir)
		}
		if err == nil {
			err = g.checkPaths(dir, dockerfile)
		}
		if err != nil {
			return "", fmt.Errorf("clone %s: %w", WithoutLogins(from), err)
		}
		return filepath.Join(dir, g.subdir), nil
	}
	if b.Context, err = local(b.Context, b.Dockerfile); err != nil {
		return nil, err
	}
	b.Contexts = maps.Clone(b.Contexts)
	for _, name := range slices.Sorted(maps.Keys(b.Contexts)) {
		if b.Contexts[name], err = local(b.Contexts[name], ""); err != nil {
			return nil, err
		}
	}
	return newBuildContext(&b, true)
}

// clone puts the files of one commit and of its submodules into dir. It may leave a file beside dir.
func (g gitContext) clone(ctx context.Context, dir string) error {
	options := []string{"-c", "core.autocrlf=false", "-c", "core.eol=lf", "-c", "protocol.file.allow=user"}
	env := append(slices.DeleteFunc(os.Environ(), gitLocation.MatchString), "GIT_TERMINAL_PROMPT=0")
	if g.login != "" { // in a file, so that neither the process list nor the user's keychain gets the password
		if err := os.WriteFile(dir+".login", []byte(g.login+"\n"), 0o600); err != nil {
			return err
		}
		env = append(env, "MESHSWARM_GIT_LOGIN="+dir+".login")
		options = append(options, "-c", "credential.helper=", "-c",
			`credential.helper=store --file="$MESHSWARM_GIT_LOGIN"`)
	}
	for _, args := range [][]string{
		{"init", "-q"},
		{"remote", "add", "--", "origin", g.url},
		{"fetch", "-q", "--depth=1", "--no-tags", "--", "origin", g.ref},
		{"checkout", "-q", "--detach", "FETCH_HEAD"},
		{"submodule", "-q", "update", "--init", "--recursive", "--depth=1"},
	} {
		git := exec.CommandContext(ctx, "git", slices.Concat(options, args)...)
		git.Dir, git.Env, git.WaitDelay = dir, env, time.Second // a shared ssh connection keeps the output open
		if said, err := git.CombinedOutput(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
			return cmp.Or(ctx.Err(), fmt.Errorf("git %s: %w: %s", args[0], err,
				WithoutLogins(strings.TrimSpace(string(said)))))
		}
	}
	return filepath.WalkDir(dir, tidyClone)
}

// tidyClone removes Git's own files, and gives the others modes that do not depend on the user's umask.
func tidyClone(file string, d fs.DirEntry, err error) error {
	switch {
	case err != nil || d.Type() == fs.ModeSymlink:
		return err
	case d.Name() == ".git" && d.IsDir():
		return cmp.Or(os.RemoveAll(file), fs.SkipDir)
	case d.Name() == ".git":
		return os.Remove(file)
	}
	if info, err := d.Info(); err == nil && !d.IsDir() && info.Mode()&0o100 == 0 {
		return os.Chmod(file, 0o644)
	}
	return os.Chmod(file, 0o755)
}

// checkPaths refuses a clone in which a path that newBuildContext follows leads to other files of this machine.
func (g gitContext) checkPaths(dir, dockerfile string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	if info, err := root.Stat(g.subdir); err != nil || !info.IsDir() {
		return fmt.Errorf("%s is not a directory inside the repository", g.subdir)
	}
	for _, name := range []string{"", cmp.Or(dockerfile, "Dockerfile"), cmp.Or(dockerfile, "dockerfile")} {
		for _, file := range []string{name, name + ".dockerignore"} {
			if _, err := root.Stat(filepath.Join(g.subdir, file)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("%s is not a file inside the repository: %w", file, err)
			}
		}
	}
	return nil
}
