# For finetune.py and to_gguf.py, on CPUs. For NVIDIA GPUs, replace pytorch-cpu with pytorch-gpu.
channels: [conda-forge]
dependencies:
  - python=3.12
  - pytorch-cpu=2
  - transformers=5
  - accelerate=1
  - sentencepiece
  - llama.cpp=8646=cpu* # later packages lack convert_hf_to_gguf.py
  - pip
  - pip: [gguf==0.19.*]
