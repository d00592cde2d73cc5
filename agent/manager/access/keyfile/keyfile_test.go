package keyfile

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/agent/manager/access/keyfile/keyfiletest"
	"github.com/meshswarm/meshswarm/secrets"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func accessFile(t *testing.T) string {
	public, private, err := ed25519.GenerateKey(nil)
	must(t, err)
	cert, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, public, private)
	must(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	must(t, err)

	f := access.File{Name: "ada", Managers: []access.Manager{{Name: "node1", Addr: "192.0.2.1:2378"}}}
	f.Cert = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})
	f.CA = f.Cert
	f.Key = pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})
	content, err := f.Encode()
	must(t, err)
	return string(content)
}

func backup(t *testing.T, size int) string {
	key := secrets.ArchiveKey{Key: make([]byte, secrets.SealKeySize)}
	key.How = secrets.Derivation{Argon2id: 0x13, Salt: make([]byte, 16), Time: 1, Memory: 1, Factor: 1}
	var file bytes.Buffer
	w, err := secrets.NewArchive(&file, key, nil)
	must(t, err)
	_, err = w.Write(make([]byte, size))
	must(t, err, w.Close())
	return file.String()
}

func writeFile(t *testing.T, name, content string) string {
	path := filepath.Join(t.TempDir(), name)
	must(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// savedForms returns a text as editors and shells save it.
func savedForms(text string) map[string]string {
	crlf := strings.ReplaceAll(text+"\n", "\n", "\r\n")
	return map[string]string{
		"as it is": text, "with a newline": text + "\n", "with CRLF": crlf, "with a BOM": "\ufeff" + crlf,
		"in UTF-16": "\xff\xfe" + strings.Join(strings.Split(crlf, ""), "\x00") + "\x00",
	}
}

func TestTexts(t *testing.T) {
	const token = keyfiletest.JoinToken
	unlock := secrets.FormatUnlockKey(bytes.Repeat([]byte{0xfb}, secrets.SealKeySize))
	encoded := base64.StdEncoding.EncodeToString([]byte(accessFile(t)))
	wrapped := regexp.MustCompile(`.{76}`).ReplaceAllString(encoded, "$0\n")
	prose := strings.Repeat("How to run a swarm.\n", 60)
	bucket := "# production\nexport key='" + keyfiletest.Random + "'\nendpoint=https://s3.test\nbucket=b\n" +
		"access-key-id=a\nsecret-access-key=s"
	nodeKey := "-----BEGIN PRIVATE KEY-----\nmeshswarm-storage-key: AAAA\n\nAAAA\n-----END PRIVATE KEY-----"

	for _, c := range []struct {
		about, name, text string
		want              Key
	}{
		{"a directory as a store", "notes", keyfiletest.Store, Key{Kind: Store}},
		{"a bucket", ".env", bucket, Key{Kind: Store}},
		{"an application's settings", "outside.conf", keyfiletest.Store + "port=80", Key{}},
		{"a key with the prefix", "k", keyfiletest.Passphrase, Key{Kind: Passphrase}},
		{"the same among variables", "k", "A=1\nB=" + keyfiletest.Passphrase, Key{Passphrase, true}},
		{"the command that makes one", "k", `echo "meshswarm-backup-$(openssl rand -base64 32)"`, Key{}},
		{"the key of the manual of 0.6", "backup.key", keyfiletest.Random, Key{Kind: Passphrase}},
		{"an editor's copy of it", "backup.key~", keyfiletest.Random, Key{Kind: Passphrase}},
		{"an application's key", "session.key", keyfiletest.Random, Key{}},
		{"another backup.key", "backup.key", "AGE-SECRET-KEY-1", Key{}},
		{"an access file for CI", "SWARM_ACCESS", wrapped, Key{Kind: Access}},
		{"the same among variables", ".env", "ACCESS=" + encoded + "\nPORT=80", Key{Access, true}},
		{"a token", "t", token, Key{Kind: JoinToken}},
		{"the output of join-token", "t", "Run this:\n\n    meshswarm join --token " + token, Key{Kind: JoinToken}},
		{"a token among variables", "t", "A=1\nexport TOKEN='" + token + "'", Key{JoinToken, true}},
		{"a token in a long script", "t", prose + "meshswarm join " + token, Key{JoinToken, true}},
		{"a page about Docker", "t", prose + "docker swarm join --token " + token + "\n\n    " + unlock, Key{}},
		{"a description of its API", "t", `example: "` + token + `"`, Key{}},
		{"a placeholder", "t", "TOKEN=SWMTKN-1-xxx", Key{}},
		{"an unlock key", "u", unlock, Key{Kind: UnlockKey}},
		{"a node's key", "n", nodeKey, Key{Kind: NodeKey}},
		{"a site's key", "n", "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----", Key{}},
		{"a script that makes a backup", "s", "meshswarm backup 1\nls", Key{}},
		{"an empty file", "e", "", Key{}},
	} {
		for form, content := range savedForms(c.text) {
			if got := (Finder{}).In(c.name, []byte(content)); got != c.want {
				t.Errorf("%s, %s: got %+v, want %+v", c.about, form, got, c.want)
			}
		}
	}
}

func TestFiles(t *testing.T) {
	for _, c := range []struct {
		about, content string
		want           Kind
	}{
		{"an access file", accessFile(t), Access},
		{"an access file with a newline", accessFile(t) + "\n", Access},
		{"an access file with CRLF", strings.ReplaceAll(accessFile(t), "\n", "\r\n"), Access},
		{"an access file with a BOM", savedForms(accessFile(t))["with a BOM"], Access},
		{"an access file in UTF-16", savedForms(accessFile(t))["in UTF-16"], Access},
		{"another archive", archive(t, "meta.json={}"), ""},
		{"a small backup", backup(t, 1), Backup},
		{"a large backup", backup(t, 3*MaxSize), Backup},
		{"a large text", keyfiletest.JoinToken + strings.Repeat(" ", MaxSize), ""},
	} {
		if got := (Finder{}).InFile(writeFile(t, "file", c.content)); got.Kind != c.want {
			t.Errorf("%s: got %q, want %q", c.about, got.Kind, c.want)
		}
	}
}

// What counts as an access file here also works as one.
func TestSavedAccessFile(t *testing.T) {
	for form, content := range savedForms(accessFile(t)) {
		if _, err := access.ReadFile(strings.NewReader(content)); err != nil {
			t.Errorf("read an access file %s: %v", form, err)
		}
	}
}

func TestImportedKey(t *testing.T) {
	now := time.Now()
	ca, caKey, err := access.NewAuthority(now)
	must(t, err)
	authority, err := access.ParseAuthority(ca, caKey)
	must(t, err)
	key, request, err := access.NewKey()
	must(t, err)
	cert, _, err := authority.Sign(request, "ada", now, now.Add(time.Hour))
	must(t, err)
	foreign, err := access.ReadFile(strings.NewReader(accessFile(t)))
	must(t, err)

	for about, c := range map[string]struct {
		cert, key []byte
		want      Kind
	}{
		"a user's key":                  {cert, key, AccessKey},
		"another key beside its cert":   {cert, foreign.Key, ""},
		"a pair from another authority": {foreign.Cert, foreign.Key, ""},
	} {
		file := writeFile(t, "key.pem", string(c.key))
		must(t, os.WriteFile(filepath.Join(filepath.Dir(file), "cert.pem"), c.cert, 0o600))
		if got := (Finder{}).InFile(file); got.Kind != c.want {
			t.Errorf("%s: got %q, want %q", about, got.Kind, c.want)
		}
	}
}

func TestRememberedPassphrase(t *testing.T) {
	const phrase = "correct horse battery"
	list := filepath.Join(t.TempDir(), "contexts", "list")
	must(t, remember(list, writeFile(t, "mine", phrase+"\n")), remember(list, os.DevNull))

	for form, content := range savedForms(phrase) {
		if got := finderOf(list).In("copy", []byte(content)); got.Kind != Passphrase {
			t.Errorf("a copy %s: got %+v, want a passphrase", form, got)
		}
	}
	if got := finderOf(list).In("other", nil); got.Found() {
		t.Errorf("an empty file: got %+v, want no key", got)
	}

	stored, err := os.ReadFile(list)
	if err != nil || strings.Contains(string(stored), "horse") || len(readList(list)) != 1 {
		t.Errorf("the list is %s (%v), want only one path", stored, err)
	}
}

// archive packs files of the form NAME=CONTENT, NAME>TARGET for a hard link, or secret:NAME=CONTENT.
func archive(t *testing.T, files ...string) string {
	var packed bytes.Buffer
	w := tar.NewWriter(&packed)
	for _, file := range files {
		name, content, _ := strings.Cut(file, "=")
		h := &tar.Header{Name: name, Size: int64(len(content))}
		if name, target, isLink := strings.Cut(name, ">"); isLink {
			h = &tar.Header{Name: name, Typeflag: tar.TypeLink, Linkname: target}
		}
		if name, isSecret := strings.CutPrefix(name, "secret:"); isSecret {
			h.Name = name
			h.PAXRecords = map[string]string{partRecord: "secret"}
		}

		must(t, w.WriteHeader(h))
		_, err := io.WriteString(w, content)
		must(t, err)
	}
	must(t, w.Close())
	return packed.String()
}

func compressed(t *testing.T, content string) string {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, err := io.WriteString(w, content)
	must(t, err, w.Close())
	return packed.String()
}

func TestContext(t *testing.T) {
	large, long := "large="+strings.Repeat("x", 3*MaxSize+1), strings.Repeat("d/", 200)+"a=1"
	store, secret := "store="+keyfiletest.Store, "secret:ci="+accessFile(t)
	withKeys := archive(t, store, large, "link>store", "b="+backup(t, 3*MaxSize), long, secret, "ada="+accessFile(t))
	without := archive(t, large, long, secret)

	for _, c := range []struct {
		about, sent, want string
		leftOut           []string
	}{
		{"no keys", without, without, nil},
		{"keys", withKeys, without, []string{"store", "b", "ada"}},
		{"keys in gzip", compressed(t, withKeys), without, []string{"store", "b", "ada"}},
		{"a Dockerfile", "FROM scratch", "FROM scratch", nil},
		{"no archive", large, large, nil},
	} {
		var got strings.Builder
		var leftOut []string
		filter := Context{LeftOut: func(name string, _ Key) { leftOut = append(leftOut, name) }}
		err := filter.Copy(&got, strings.NewReader(c.sent))
		if err != nil || got.String() != c.want || !slices.Equal(leftOut, c.leftOut) {
			t.Errorf("%s: got %d bytes without %q (%v), want %d without %q", c.about, got.Len(), leftOut, err,
				len(c.want), c.leftOut)
		}
	}

	var got strings.Builder
	err := Context{}.Copy(&got, strings.NewReader(archive(t, ".env=A=1\nT="+keyfiletest.JoinToken)))
	if !errors.Is(err, ErrRefused) || got.Len() > 0 {
		t.Errorf("a token in .env: got %d bytes and %v, want a refusal", got.Len(), err)
	}
}

func FuzzContext(f *testing.F) {
	f.Add([]byte(keyfiletest.Store))
	f.Add([]byte("T=" + keyfiletest.JoinToken))
	f.Fuzz(func(_ *testing.T, content []byte) {
		Finder{}.In("backup.key", content)
		_ = Context{LeftOut: func(string, Key) {}}.Copy(io.Discard, bytes.NewReader(content))
	})
}
