"""A batched model behind a web endpoint, which scales from zero. See docs/tutorials/python-apps-tutorials.md.

usage: peerd deploy app_serve.py
"""

import covey

app = covey.App("vectors")
image = covey.Image().pip_install("onnxruntime", "tokenizers<1", "huggingface_hub")


# [serve]
@app.cls(image=image, volumes={"model:ro": "minilm"}, max_replicas=3, idle_timeout=10, listen=8000)
class Model:
    def __init__(self) -> None:
        from encoder import Encoder

        self.encoder = Encoder("model")

    @covey.batched(max_size=32, max_wait=0.005)
    def embed(self, texts: list[str]) -> list[list[float]]:
        return [row.tolist() for row in self.encoder.embed(texts)]
# [/serve]
