// What data_parallel does alike for replicated and for sharded parameters.
#pragma once

#include <covey/libtorch/data_parallel.hpp>
#include <covey/libtorch/detail/batch_weight.hpp>
#include <covey/libtorch/detail/layer_link.hpp>
#include <covey/task/context.hpp>
#include <covey/train/cursor.hpp>

#include <optional>
#include <span>
#include <string>
#include <unordered_map>

namespace covey::libtorch::detail {

/// Removes undefined tensors and the repetitions of tied ones.
std::vector<at::Tensor> distinct(std::vector<at::Tensor> tensors);
std::uint64_t hash_of_layout(const std::vector<at::Tensor>& tensors);
std::uint64_t hash_of_rates(const torch::optim::Optimizer& optimizer);
/// Returns some elements of each defined tensor, as doubles on the device of the first. They show changes that bypass libtorch's version
/// counters, as those of its optimizers and of its clipping do.
at::Tensor sample(const std::vector<at::Tensor>& tensors);
/// Returns the defined parameters and buffers.
tensor_map tensors_of(const torch::nn::Module& model);

/// The public methods are those of data_parallel.
class parallel_strategy {
public:
    parallel_strategy(train::session& run, torch::nn::Module& model, const data_parallel_options& options,
                      std::shared_ptr<tensor_group> group);
    parallel_strategy(const parallel_strategy&) = delete;
    parallel_strategy& operator=(const parallel_strategy&) = delete;
    virtual ~parallel_strategy() = default;

    std::size_t ranks() const noexcept;
    /// Returns the device of the first parameter that is not on the CPU, or else the CPU.
    c10::Device device() const noexcept { return m_device; }
    std::vector<at::Tensor> parameters();
    virtual task<void> synchronize() = 0;
    virtual task<at::Tensor> forward(unique_function<at::Tensor()> compute) { return run_linked(std::move(compute), -1); }
    virtual void accumulate(const at::Tensor& loss, double weight) = 0;
    virtual task<void> backward(at::Tensor loss, double weight) = 0;
    /// Returns the weight of a pass for which the program gives none. Throws errc::bad_argument.
    double weight_of_batch();
    task<double> clip_grad_norm(double norm_max);
    virtual task<void> step(torch::optim::Optimizer* optimizer) = 0;
    virtual void save(train::checkpoint& to, const torch::optim::Optimizer& optimizer) const;
    task<void> load(train::saved_checkpoint from, torch::optim::Optimizer* optimizer, resume_options options);
    task<tensor_map> state_dict(bool copies);

protected:
    /// Flags that are sent with a comparison, so that they need no exchange of their own. Each becomes true if it is on some rank.
    struct remarks {
        bool is_comparing_calls = false;
        bool reaches_all_calls = false;
        bool has_changed_pieces = false;
    };

    static constexpr const char* different_calls =
        "with_parameters: the ranks made different calls; make each on all ranks, also on those without samples for it";
    static constexpr const char* different_updates =
        "data_parallel: the ranks update the model differently; skip, clear, scale, load and schedule alike on all ranks, "
        "and decide from session::total instead of a rank's own loss";

    static std::vector<at::Tensor> parameters_of(const torch::optim::Optimizer& optimizer);

    /// Returns whether the ranks' optimizers have different parameters.
    virtual bool has_owners() const noexcept { return false; }
    /// Returns whether this rank's optimizer updates the parameter.
    virtual bool is_owned(std::size_t /*index*/) const noexcept { return true; }
    /// Says that a checkpoint has replaced the parameters.
    virtual void forget_samples() noexcept = 0;
    /// Called within a pass, before a layer sums a tensor over the ranks.
    virtual void before_layer_sum() {}

    /// Returns the name of a parameter or buffer, for a message.
    std::string name_of(const at::Tensor& tensor) const;
    /// Runs a pass off the workers, where its layers can wait for the other ranks.
    task<at::Tensor> run_linked(unique_function<at::Tensor()> compute, double weight);
    /// Blocks, within such a pass.
    void wait(task<void> operation) const;
    void check_pass(const at::Tensor& loss, double weight);
    /// Returns a flag for each parameter. Refuses others whose gradients differ between the ranks.
    task<std::vector<std::uint8_t>> parameters_in(const torch::optim::Optimizer* optimizer);
    void note_step(std::span<const std::uint8_t> is_updated);
    /// Returns whether all ranks have this hash. Throws instead if they differ while some rank is comparing its calls.
    task<bool> agree(std::uint64_t hash, remarks* shared = nullptr);
    task<void> require_agreement(std::uint64_t hash, const char* otherwise, remarks* shared = nullptr);
    task<void> broadcast(std::vector<at::Tensor> tensors, std::size_t root);
    /// Fills `rows`, which has one for each rank, with the ranks' pieces.
    task<void> gather(at::Tensor rows, const at::Tensor& mine);
    /// Replaces this rank's piece by a new tensor that joins the pieces of all ranks.
    task<void> join(at::Tensor* piece, std::vector<std::int64_t> shape);

    train::session* m_run;
    torch::nn::Module* m_model;
    std::shared_ptr<tensor_group> m_group;  // follows libtorch's stream
    std::size_t m_bucket_bytes;
    std::optional<at::ScalarType> m_wire_type;
    std::vector<at::Tensor> m_parameters;  // also the frozen ones
    std::unordered_map<const void*, std::size_t> m_indices;
    std::shared_ptr<layer_link> m_link;

private:
    struct registration {
        at::ScalarType type = at::kFloat;
        at::Device device = at::kCPU;
        bool was_offered = false;    // an optimizer has it, or could have got it from parameters()
        bool was_trainable = false;  // in the latest backward pass
    };

    void check_device(bool has_group) const;
    /// Follows a new seed of the program, unless the options say otherwise.
    void separate_seeds() const;

    c10::Device m_device = c10::kCPU;
    std::string m_name;
    bool m_has_pieces;
    std::vector<registration> m_registrations;
    const task_context* m_pass_context = nullptr;
    bool m_separates_seeds;
    train::detail::weight_log m_batches;
    batch_weight m_batch_weight;
    bool m_has_offered = false;
    bool m_has_stepped = false;  // since the last backward pass
};

std::unique_ptr<parallel_strategy> make_sharded_strategy(train::session& run, torch::nn::Module& model,
                                                         const data_parallel_options& options, std::shared_ptr<tensor_group> group);

}  // namespace covey::libtorch::detail
