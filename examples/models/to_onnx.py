"""Exports one of timm's ImageNet classifiers for the label_photos example.

Usage: to_onnx.py NAME FOLDER, with the Python of `tools/deps timm`. It downloads the weights from Hugging Face.
"""

import importlib
import json
import sys
from pathlib import Path
from typing import Any


def main() -> None:
    timm, torch = (importlib.import_module(name) for name in ("timm", "torch"))
    name, folder = sys.argv[1], Path(sys.argv[2])
    network = timm.create_model(name, pretrained=True).eval()
    config = timm.data.resolve_model_data_config(network)
    if config["interpolation"] != "bicubic" or config["crop_mode"] != "center":
        sys.exit("label_photos resizes bicubically and crops the centre; choose a model that was trained so")
    size = config["input_size"][-1]
    mean, deviation = torch.tensor(config["mean"]), torch.tensor(config["std"])

    def scores(pixels: Any) -> Any:
        return network(((pixels.float() / 255 - mean) / deviation).permute(0, 3, 1, 2)).softmax(1)

    whole = torch.nn.Sequential(network).eval()
    whole.forward = scores
    folder.mkdir(parents=True, exist_ok=True)
    example = torch.zeros(1, size, size, 3, dtype=torch.uint8)
    names = {"input_names": ["pixels"], "output_names": ["scores"], "dynamic_axes": {"pixels": {0: "batch"}}}
    torch.onnx.export(whole, (example,), folder / "model.onnx", dynamo=False, **names)
    classes = timm.data.ImageNetInfo(timm.data.infer_imagenet_subset(network))
    labels = [classes.index_to_description(i) for i in range(network.num_classes)]
    (folder / "model.json").write_text(json.dumps({"scaled": int(size / config["crop_pct"]), "cropped": size, "labels": labels}))


if __name__ == "__main__":
    main()
