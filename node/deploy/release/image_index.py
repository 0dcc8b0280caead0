"""Joins the images of several architectures into one OCI layout, so that one tag serves all.
Usage: image_index.py DIRECTORY ARCHIVE..."""

import hashlib
import json
import subprocess
import sys
from pathlib import Path

INDEX = "application/vnd.oci.image.index.v1+json"


def index(manifests: list[object]) -> bytes:
    return json.dumps({"schemaVersion": 2, "mediaType": INDEX, "manifests": manifests}).encode()


def main(directory: str, *archives: str) -> None:
    layout = Path(directory)
    layout.mkdir()

    def blob(digest: str) -> Path:
        return layout / "blobs" / digest.replace(":", "/")

    images = []
    for archive in archives:
        subprocess.run(["tar", "-xf", archive, "-C", layout], check=True)
        [image] = json.loads((layout / "index.json").read_bytes())["manifests"]
        tag = image.pop("annotations")
        manifest = json.loads(blob(image["digest"]).read_bytes())
        config = json.loads(blob(manifest["config"]["digest"]).read_bytes())
        images.append(image | {"platform": {"os": config["os"], "architecture": config["architecture"]}})
    content = index(images)
    digest = f"sha256:{hashlib.sha256(content).hexdigest()}"
    blob(digest).write_bytes(content)
    (layout / "index.json").write_bytes(index([{"mediaType": INDEX, "digest": digest, "size": len(content), "annotations": tag}]))


if __name__ == "__main__":
    main(*sys.argv[1:])
