package commands

import (
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"testing"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/crypto/chacha20poly1305"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/snapshot/snapshottest"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

const (
	blocksPerPack = 8 << 20 / snapshot.BlockSize
	// packsPerIndexObject is about as many tables of full packs as an object of the pack index has room for.
	packsPerIndexObject = 3000
)

// addPacks adds packs and their index to the only set in a bucket, as docs/reference/snapshot-format.md describes them.
// Each has the table of a full pack, but blocks of one byte. No snapshot uses those, so a holder would remove them.
func addPacks(b *testing.B, bucket *snapshottest.Bucket, count int) {
	dir := path.Dir(bucket.Names("packs/")[0])
	set, epoch := path.Base(path.Dir(dir)), path.Base(dir)
	seal := sealerOf(b, bucket, set)
	compressor, err := zstd.NewWriter(nil)
	check(b, err)

	for first := 0; first < count; first += packsPerIndexObject {
		index := []byte("MSVI\x01")
		for i := first; i < min(first+packsPerIndexObject, count); i++ {
			name, rows := fmt.Sprintf("%032x", i), randomTable()
			sealed := seal(compressor.EncodeAll(rows, nil), path.Join("packs", set, name))
			pack := append(make([]byte, blocksPerPack), sealed...)
			pack = binary.BigEndian.AppendUint32(pack, uint32(len(sealed)))
			bucket.Put(path.Join(dir, name), pack)

			index = appendString(index, []byte(name))
			index = binary.AppendUvarint(index, uint64(len(pack)))
			index = appendString(index, rows)
		}

		name := fmt.Sprintf("%032x", first)
		bucket.Put(path.Join("index", set, epoch, name), seal(index, path.Join("index", set, name)))
	}
}

// sealerOf returns the function that encrypts data of a set under a name.
func sealerOf(b *testing.B, bucket *snapshottest.Bucket, set string) func(data []byte, name string) []byte {
	userKey, err := base64.StdEncoding.DecodeString(setting(bucket.File, "key"))
	check(b, err)
	key, err := hkdf.Key(sha256.New, userKey, nil, "meshswarm snapshots key "+set, chacha20poly1305.KeySize)
	check(b, err)
	cipher, err := chacha20poly1305.NewX(key)
	check(b, err)

	return func(data []byte, name string) []byte {
		nonce := randomBytes(cipher.NonceSize())
		return cipher.Seal(nonce, nonce, data, []byte(name))
	}
}

func randomTable() (rows []byte) {
	for range blocksPerPack {
		rows = binary.BigEndian.AppendUint32(append(rows, randomBytes(sha256.Size)...), 1)
	}
	return rows
}

func appendString(to, data []byte) []byte {
	return append(binary.AppendUvarint(to, uint64(len(data))), data...)
}

func randomBytes(count int) []byte {
	data := make([]byte, count)
	rand.Read(data)
	return data
}

// measureManyPacks counts the requests for listing a volume. The link is left out, because it would only take time.
func measureManyPacks(b *testing.B, w *world) table {
	packs := sized(10000, 200)
	bucket := snapshottest.NewBucket(b)
	files := sourceFiles(".", 100, 1e5)
	backUp(b, bucket.File, files)
	addPacks(b, bucket, packs)

	conf := filepath.Join(b.TempDir(), "outside.conf")
	check(b, os.WriteFile(conf, []byte(bucket.File), 0o600))

	requests := &row{name: fmt.Sprintf("`volume files` in a store of %d packs: requests", packs), maxValue: 50}
	for _, c := range w.swarms {
		bucket.Traffic()
		out, err := lab.Command(c.program, nil, "volume", "files", "--quiet", "--outside", conf, volume)
		if err != nil {
			b.Fatalf("%s: list the volume: %v\n%s", c.name, err, out)
		}
		requests.add(c, float64(bucket.Traffic().Requests))

		for name := range files {
			c.wantText(b, "volume files", out, name)
		}
	}
	return table{requests}
}
