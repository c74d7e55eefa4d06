"""Trains a classifier on top of a pretrained encoder, and resumes from a volume if its host is lost. See docs/tutorials/python-apps-tutorials.md.

usage: python app_finetune.py EPOCHS
"""

import itertools
import os
import sys

import covey

app = covey.App("finetune")
image = covey.Image().pip_install("onnxruntime", "tokenizers<1", "huggingface_hub")

SUBJECTS = ["The film", "This book", "Our hotel", "The soup", "Her talk", "That game", "The concert", "My new phone"]
OPINIONS = [["awful", "dull", "a waste of time", "disappointing"], ["wonderful", "great fun", "worth every penny", "delightful"]]
EXAMPLES = [(f"{subject} was {opinion}.", label) for subject, label in itertools.product(SUBJECTS, (0, 1)) for opinion in OPINIONS[label]]


# [train]
@app.function(image=image, volumes={"model:ro": "minilm", "run": "finetune"}, cpus=1, retries=3)
def train(epochs: int) -> float:
    import numpy as np
    from encoder import Encoder

    encoder = Encoder("model")
    done, weights = 0, np.zeros(384)
    if os.path.exists("run/checkpoint.npz"):
        with np.load("run/checkpoint.npz") as saved:
            done, weights = int(saved["done"]), saved["weights"]
        print(f"resuming after epoch {done}")
    texts, labels = [text for text, _ in EXAMPLES], np.array([label for _, label in EXAMPLES])
    for epoch in range(done, epochs):
        for batch in np.random.default_rng(epoch).permutation(len(texts)).reshape(-1, 8):
            features = encoder.embed([texts[each] for each in batch])
            weights += features.T @ (labels[batch] - 1 / (1 + np.exp(-features @ weights))) / len(batch)
        np.savez("run/new.npz", done=epoch + 1, weights=weights)
        os.replace("run/new.npz", "run/checkpoint.npz")  # so that no commit has half a checkpoint
        print(f"epoch {epoch + 1}")
    return float(np.mean((encoder.embed(texts) @ weights > 0) == labels))


if __name__ == "__main__":
    with app.run():
        print("accuracy", train.call(int(sys.argv[1])))
# [/train]
