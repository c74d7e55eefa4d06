"""Embeds the lines of a file with a pretrained model, on up to four replicas. See docs/tutorials/python-apps-tutorials.md.

usage: python app_embed.py DOCUMENTS.txt VECTORS.json
"""

import json
import sys
from pathlib import Path

# [app]
import covey

app = covey.App("embedder")
image = covey.Image().pip_install("onnxruntime", "tokenizers<1", "huggingface_hub")


@app.cls(image=image, volumes={"model:ro": "minilm"}, cpus=1, max_replicas=4, retries=2)
class Embedder:
    def __init__(self) -> None:
        from encoder import Encoder  # it needs the image's packages

        self.encoder = Encoder("model")

    @covey.batched(max_size=16)
    def embed(self, texts: list[str]) -> list[list[float]]:
        return [row.tolist() for row in self.encoder.embed(texts)]


if __name__ == "__main__":
    documents = Path(sys.argv[1]).read_text(encoding="utf-8-sig").splitlines()
    with app.run():
        vectors = Embedder.embed.map(documents)
    Path(sys.argv[2]).write_text(json.dumps(vectors))
# [/app]
