package machines

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"debug/elf"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"testing/fstest"

	"etcd-steward/integration/lab"
)

// The images of static pods. Their registry cannot exist, so nothing is ever pulled.
const (
	pauseImage     = "lab.invalid/pause:1"
	etcdImage      = "lab.invalid/etcd:latest"
	apiServerImage = "lab.invalid/kube-apiserver:v1.36.3"
)

// ImportEtcd loads an image of an etcd ("3.7") for the real kubelet, and returns its name, which has a tag.
func (m *Machine) ImportEtcd(t lab.T, version, tag string) string {
	t.Helper()
	image := "lab.invalid/etcd:" + tag
	m.importImage(t, image, lab.Tool(t, "etcd-"+version), "etcd")
	return image
}

// importImage makes an image of one program of the host, and loads it into the machine's containerd.
func (m *Machine) importImage(t lab.T, image, program, command string) {
	t.Helper()
	m.importPrograms(t, image, imageProgram{program, command})
}

// ImportSteward loads an image with the programs that InstallSteward has installed, and returns its name.
func (m *Machine) ImportSteward(t lab.T) string {
	t.Helper()
	const image = "lab.invalid/etcd-steward:1"
	bin := m.Root + "/usr/local/bin/"
	m.importPrograms(t, image, imageProgram{bin + "stewardd", "stewardd"}, imageProgram{bin + "steward", "steward"})
	return image
}

// An imageProgram is a file of the host that becomes /bin/COMMAND.
type imageProgram struct{ file, command string }

func (m *Machine) importPrograms(t lab.T, image string, programs ...imageProgram) {
	t.Helper()
	var archive bytes.Buffer
	if err := writeImage(&archive, image, programs); err != nil {
		t.Fatalf("write image %s: %v", image, err)
	}
	cmd := m.Command(t, "ctr", "-n", "k8s.io", "images", "import", "-")
	cmd.Stdin = &archive
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("import %s on %s: %v\n%s", image, m.Name, err, out)
	}
}

// writeImage writes an OCI archive with one layer. The first program is its entry point.
func writeImage(w io.Writer, image string, programs []imageProgram) error {
	root, command := fstest.MapFS{}, programs[0].command
	for _, p := range programs {
		text, err := os.ReadFile(p.file)
		if err != nil {
			return err
		}
		root["bin/"+p.command] = &fstest.MapFile{Data: text, Mode: 0o755}
		if err := addLoader(root, text); err != nil {
			return err
		}
	}
	var files bytes.Buffer
	if err := writeTar(&files, root); err != nil {
		return err
	}
	layout := fstest.MapFS{"oci-layout": {Data: document{"imageLayoutVersion": "1.0.0"}.encode()}}
	addBlob := func(kind string, data []byte) document {
		sum := fmt.Sprintf("%x", sha256.Sum256(data))
		layout["blobs/sha256/"+sum] = &fstest.MapFile{Data: data}
		return document{
			"mediaType": "application/vnd.oci.image." + kind, "digest": "sha256:" + sum, "size": len(data),
		}
	}
	layer := addBlob("layer.v1.tar", files.Bytes())
	config := addBlob("config.v1+json", document{
		"architecture": runtime.GOARCH, "os": "linux",
		"config": document{
			"Entrypoint": []string{command}, "Env": []string{"PATH=/bin", lab.Threads(), lab.Collections()},
		},
		"rootfs": document{"type": "layers", "diff_ids": []any{layer["digest"]}},
	}.encode())
	top := addBlob("manifest.v1+json",
		document{"schemaVersion": 2, "config": config, "layers": []any{layer}}.encode())
	top["annotations"] = document{"io.containerd.image.name": image}
	index := document{"schemaVersion": 2, "manifests": []any{top}}
	layout["index.json"] = &fstest.MapFile{Data: index.encode()}
	return writeTar(w, layout)
}

// addLoader adds the host's dynamic loader if the program names one. conda-forge builds Kubernetes as
// position-independent programs, which need the loader but no library.
func addLoader(root fstest.MapFS, program []byte) error {
	file, err := elf.NewFile(bytes.NewReader(program))
	if err != nil {
		return err
	}
	section := file.Section(".interp")
	if section == nil {
		return nil
	}
	name, err := section.Data()
	if err != nil {
		return err
	}
	path := string(bytes.TrimRight(name, "\x00"))
	loader, err := os.ReadFile(path)
	root[rel(path)] = &fstest.MapFile{Data: loader, Mode: 0o755}
	return err
}

// A document is a JSON object of texts, numbers, lists and documents.
type document map[string]any

func (d document) encode() []byte {
	text, err := json.Marshal(d)
	if err != nil {
		panic(err)
	}
	return text
}

func writeTar(w io.Writer, files fstest.MapFS) error {
	archive := tar.NewWriter(w)
	return errors.Join(archive.AddFS(files), archive.Close())
}
