"""Converts a Hugging Face model, by its name or folder, into a file for llama.cpp: to_gguf.py MODEL FILE [CONVERTER OPTIONS]"""

import os
import sys

from huggingface_hub import snapshot_download

if len(sys.argv) < 3:
    sys.exit(__doc__)
model, output, *options = sys.argv[1:]
if not os.path.isdir(model):
    model = snapshot_download(model, allow_patterns=["*.json", "*.safetensors", "*.txt", "*.model", "*.jinja"])
os.execvp("convert_hf_to_gguf.py", ["convert_hf_to_gguf.py", model, "--outfile", output, *options])
