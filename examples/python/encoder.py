"""A pretrained sentence encoder, for the examples here. Needs: pip install onnxruntime 'tokenizers<1' huggingface_hub"""

import os
from typing import Any

import numpy as np
import onnxruntime
import tokenizers
from huggingface_hub import snapshot_download
from numpy.typing import NDArray


class Encoder:
    def __init__(self, model: str) -> None:
        """Takes the name of a model at Hugging Face, or its folder."""
        folder = model if os.path.isdir(model) else snapshot_download(model, allow_patterns=["tokenizer.json", "onnx/model.onnx"])
        self.tokenizer = tokenizers.Tokenizer.from_file(f"{folder}/tokenizer.json")
        self.tokenizer.enable_padding()
        self.tokenizer.enable_truncation(256)
        self.network = onnxruntime.InferenceSession(f"{folder}/onnx/model.onnx")

    def embed(self, texts: list[str]) -> NDArray[np.float32]:
        """Returns a row of length 1 for each text."""
        tokens = self.tokenizer.encode_batch(texts)
        ids, mask = np.array([each.ids for each in tokens]), np.array([each.attention_mask for each in tokens])
        states = self.network.run(None, {"input_ids": ids, "attention_mask": mask, "token_type_ids": np.zeros_like(ids)})[0]
        sums = (states * mask[:, :, None]).sum(axis=1)
        vectors: NDArray[np.float32] = (sums / np.linalg.norm(sums, axis=1, keepdims=True)).astype(np.float32)
        return vectors

    def add_embedding(self, rows: Any) -> dict[str, Any]:
        """Takes a pyarrow.RecordBatch with the column "text"."""
        columns = {name: rows[name] for name in rows.column_names}
        return columns | {"embedding": self.embed(rows["text"].to_pylist())}
