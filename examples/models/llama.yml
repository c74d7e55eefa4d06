# llama.cpp for CPUs. For NVIDIA GPUs, replace cpu* with cuda*.
channels: [conda-forge]
dependencies:
  - llama.cpp=*=cpu*
