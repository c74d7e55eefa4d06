// data_parallel: keeps the replicas of a libtorch model equal while each rank trains on its own samples.
#pragma once

#include <covey/core/function.hpp>
#include <covey/core/option_text.hpp>
#include <covey/libtorch/safetensors.hpp>
#include <covey/libtorch/state.hpp>
#include <covey/libtorch/tensor_group.hpp>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string_view>
#include <vector>

namespace covey::train {
class session;
}

namespace covey::libtorch {

namespace detail {
class parallel_strategy;
}

/// The type in which gradients are sent and summed.
enum class precision : std::uint8_t {
    native,   ///< that of the parameters
    half,     ///< 16-bit IEEE numbers, which overflow above 65,504
    bfloat16  ///< 16-bit numbers with the range of float
};

/// The options of `data_parallel`.
struct data_parallel_options {
    /// Gradients are reduced in buckets of about this size, each as soon as the backward pass has filled it. With `shard_parameters`, up to
    /// this many bytes of small parameters stay whole on every rank.
    std::size_t bucket_bytes = std::size_t{4} << 20;
    /// A 16-bit type halves the traffic of a float model, and rounds its gradients.
    precision gradients = precision::native;
    /// Whether each rank keeps the optimizer state of only its share of the parameters.
    bool shard_optimizer = false;
    /// The model's name in checkpoints.
    option_text name = "model";
    /// Whether each rank keeps only a piece of every parameter, of its gradient and of its optimizer state. The model must then use its
    /// parameters within `with_parameters`. Overrides `shard_optimizer`.
    bool shard_parameters = false;
    /// Whether the ranks get different random numbers, and so different dropout masks, after a common `manual_seed`. Turn it off if they
    /// must draw alike, as for dropping whole layers.
    bool separate_seeds = true;
};

/// All ranks await its tasks in the same order, one at a time. The session and the model must outlive it. Movable.
///
/// If the model is on a GPU, that is the current device within each task and on the thread on which its caller continues.
class data_parallel {
public:
    /// Copies the parameters and buffers of rank 0 to the other ranks. The model must already be on its device. Without `group`, tensors
    /// go through the CPU group of the session. Unless OMP_NUM_THREADS is set, it limits libtorch to the cores that the rank holds.
    static task<data_parallel> create(train::session& run, torch::nn::Module& model, const data_parallel_options& options = {},
                                      std::shared_ptr<tensor_group> group = nullptr);
    /// Leaves `other` unusable. @{
    data_parallel(data_parallel&& other) noexcept;
    data_parallel& operator=(data_parallel&& other) noexcept;
    /// @}
    ~data_parallel();

    /// Returns the parameters to give to this rank's optimizer: those that are trainable now, or its share of them with
    /// `shard_optimizer`.
    std::vector<at::Tensor> parameters() const;

    /// Returns the result of `compute`, which runs on another thread so that it can use `sync_batch_norm` and `with_parameters`.
    /// Every rank must then pass its loss to `backward`, also one without samples.
    task<at::Tensor> forward(unique_function<at::Tensor()> compute);
    /// Runs the backward pass of a micro-batch without communication. The next `backward` adds `weight` times its gradient to the sum.
    void accumulate(const at::Tensor& loss, double weight);
    /// Runs the backward pass, and adds to each gradient the sum over the ranks of `weight` times their gradient. A rank without samples
    /// passes weight 0, and its loss is ignored. The hooks of a parameter run once, on that sum.
    ///
    /// Gradients from earlier calls of `accumulate` and `Tensor::backward` are included. The latter have the weights of the cursor's
    /// batches, or without a cursor `weight`. Throws errc::bad_argument if the result would differ from that of one process.
    task<void> backward(at::Tensor loss, double weight);
    /// The same with the weight of the batch that a cursor has last given to this rank, or without a cursor with equal weights. Throws
    /// errc::bad_argument if the weights are uneven and the passes have not followed the batches one by one.
    task<void> backward(at::Tensor loss);
    /// Scales the gradients down so that their joint norm is at most `norm_max`, as libtorch's `clip_grad_norm_` does in one process, and
    /// returns the norm that they had.
    task<double> clip_grad_norm(double norm_max);
    /// Runs the optimizer, clears the gradients, and copies sharded parameters and the buffers of rank 0 to all ranks. The gradients of
    /// other optimizers remain for their steps until the next backward pass. Throws errc::bad_argument if the replicas would diverge.
    task<void> step(torch::optim::Optimizer& optimizer);

    /// Adds the model and the optimizer to a checkpoint. Throws as `save_model` does for values that are not finite.
    void save(train::checkpoint& to, const torch::optim::Optimizer& optimizer) const;
    /// Restores both, from a checkpoint of any number of ranks, as `load_model` and `load_optimizer` do.
    task<void> load(const train::saved_checkpoint& from, torch::optim::Optimizer& optimizer, resume_options options = {});
    /// Returns the whole parameters and the buffers on rank 0, for `write_safetensors`, and nothing on the other ranks. Sharded parameters
    /// are copied to the CPU. All other tensors share the model's memory, on its device.
    task<tensor_map> state_dict();
    /// Returns the same as copies on the CPU, sharded or not, which later steps do not change.
    task<tensor_map> snapshot();

private:
    class state;
    explicit data_parallel(std::unique_ptr<detail::parallel_strategy> ready) noexcept;
    static task<data_parallel> synchronize(std::unique_ptr<detail::parallel_strategy> fresh);

    std::unique_ptr<detail::parallel_strategy> m_state;
};

}  // namespace covey::libtorch
