//! All choices side by side: the cheapest, the break-even rates, and the inputs that matter most.

use crate::{Choice, Estimate, Market, OutOfRange, Price, Workload};

/// [`Plan::sensitivities`] raises each input by this part.
pub const SENSITIVITY_STEP: f64 = 0.2;
/// The search for a break-even rate ends at this write rate, in MiB/s.
pub const WRITE_SEARCHED_MAX: f64 = 10_240.0;
const WRITE_SEARCHED_MIN: f64 = 0.000_001;
const SEARCH_STEP: f64 = 1.05;

/// The estimates for a workload.
#[derive(Clone, Debug)]
pub struct Plan<'a> {
    /// The inputs.
    pub workload: Workload,
    /// The prices.
    pub market: Market<'a>,
    /// An estimate for each choice.
    pub estimates: Vec<Estimate<'a>>,
}

/// The write rate from which a choice costs less than another. Reads grow with the writes.
///
/// Machines come in steps, so two costs can cross several times. This is the next crossing below the workload's rate if
/// the choice saves money now, and otherwise the next crossing above it.
#[derive(Clone, Copy, Debug)]
pub struct BreakEven<'a> {
    /// The choice that costs less from that rate.
    pub estimate: &'a Estimate<'a>,
    /// The other choice.
    pub against: &'a Estimate<'a>,
    /// The dollars a month that the choice saves at the workload's rate. Negative if it costs more.
    pub saving: f64,
    /// MiB/s. It is 0 if the choice also costs less at all lower rates, and `None` if it does not up to
    /// [`WRITE_SEARCHED_MAX`].
    pub write: Option<f64>,
}

/// The effect of an input or a price on a total.
#[derive(Clone, Debug, PartialEq)]
pub struct Sensitivity {
    /// The flag of an input without the hyphens in front, or the item of a price.
    pub name: String,
    /// Whether the name is the item of a price.
    pub is_price: bool,
    /// The additional dollars a month.
    pub dollars: f64,
}

impl<'a> Plan<'a> {
    /// Sizes and prices all choices.
    ///
    /// # Errors
    /// If an input is out of its range.
    pub fn new(workload: Workload, market: Market<'a>) -> Result<Plan<'a>, OutOfRange> {
        workload.check()?;

        let choices = [
            Choice::Cloud,
            Choice::CloudTiered,
            Choice::CloudWitnesses,
            Choice::CloudOneZone,
            Choice::MskStandard,
            Choice::MskExpress,
            Choice::OwnServers,
        ];
        let distinct = choices.into_iter().filter(|choice| match choice {
            Choice::CloudTiered => workload.local_retention_hours.is_none(),
            Choice::CloudWitnesses => workload.replicas >= 3 && workload.zones >= 3,
            Choice::CloudOneZone => workload.zones > 1,
            _ => true,
        });
        Ok(Plan { workload, market, estimates: distinct.map(|choice| choice.estimate(&workload, market)).collect() })
    }

    /// Returns the estimate with the lowest total. Estimates without a total do not compete.
    pub fn cheapest(&self) -> Option<&Estimate<'a>> {
        self.cheapest_of(|_| true)
    }

    /// Returns the cheapest estimate that survives the loss of a zone, unless it is the cheapest of all.
    pub fn cheapest_safer(&self) -> Option<&Estimate<'a>> {
        if self.cheapest().is_some_and(Estimate::survives_a_zone) {
            return None;
        }
        self.cheapest_of(Estimate::survives_a_zone)
    }

    fn cheapest_of(&self, competes: fn(&Estimate<'a>) -> bool) -> Option<&Estimate<'a>> {
        let priced = self
            .estimates
            .iter()
            .filter(|estimate| competes(estimate))
            .filter_map(|estimate| Some((estimate, estimate.total()?)));
        priced.min_by(|a, b| a.1.total_cmp(&b.1)).map(|(estimate, _)| estimate)
    }

    /// Whether a choice has fewer than three replicas, and no witness.
    pub fn lacks_redundancy(&self) -> bool {
        self.estimates.iter().any(|estimate| estimate.workload.replicas < 3 && estimate.witness.is_none())
    }

    /// Returns the total of a choice at another write rate.
    pub fn total_at(&self, choice: Choice, write: f64) -> Option<f64> {
        choice.estimate(&self.workload.at(write), self.market).total()
    }

    /// Compares own servers and the managed services with Yeoul in the cloud. Omits pairs with a missing price.
    /// MSK Standard costs about as much as Yeoul, and the two cross often. So it appears only if it saves money.
    pub fn break_evens(&self) -> Vec<BreakEven<'_>> {
        let clouds = [Choice::Cloud, Choice::CloudTiered, Choice::CloudOneZone];
        let own = clouds.into_iter().filter_map(|cloud| self.break_even(Choice::OwnServers, cloud));
        let standard = self.managed_break_even(Choice::MskStandard).filter(|it| it.saving > 0.0);
        own.chain(self.managed_break_even(Choice::MskExpress)).chain(standard).collect()
    }

    /// A managed service must beat Yeoul both with and without a tier. So the later break-even counts, or else the
    /// smaller saving.
    fn managed_break_even(&self, managed: Choice) -> Option<BreakEven<'_>> {
        let difficulty = |it: &BreakEven| if it.saving > 0.0 { -it.saving } else { it.write.unwrap_or(f64::INFINITY) };
        let both = [Choice::Cloud, Choice::CloudTiered].into_iter().filter_map(|cloud| self.break_even(managed, cloud));
        both.max_by(|a, b| difficulty(a).total_cmp(&difficulty(b)))
    }

    fn break_even(&self, choice: Choice, other: Choice) -> Option<BreakEven<'_>> {
        let estimate_of = |choice| self.estimates.iter().find(|estimate| estimate.choice == choice);
        let estimate = estimate_of(choice)?;
        let against = estimate_of(other)?;
        let saving_at = |write| Some(self.total_at(other, write)? - self.total_at(choice, write)?);
        let saving = saving_at(self.workload.write)?;

        // Walk away from the workload's rate until the other choice is the cheaper one.
        let is_unchanged = |write| Some((saving_at(write)? > 0.0) == (saving > 0.0));
        let step = if saving > 0.0 { 1.0 / SEARCH_STEP } else { SEARCH_STEP };
        let mut near = self.workload.write;
        let mut far = self.workload.write * step;
        while is_unchanged(far)? {
            if far < WRITE_SEARCHED_MIN || (saving <= 0.0 && far > WRITE_SEARCHED_MAX) {
                return Some(BreakEven { estimate, against, saving, write: (saving > 0.0).then_some(0.0) });
            }
            near = far;
            far *= step;
        }

        // The crossing is between `near` and `far`. Find it by bisection.
        for _ in 0..12 {
            let middle = near.midpoint(far);
            if is_unchanged(middle)? {
                near = middle;
            } else {
                far = middle;
            }
        }
        Some(BreakEven { estimate, against, saving, write: Some(near.max(far)) })
    }

    /// Returns the three inputs or prices that raise a total most if they grow by [`SENSITIVITY_STEP`].
    /// Empty without a total.
    pub fn sensitivities(&self, estimate: &Estimate) -> Vec<Sensitivity> {
        let Some(total) = estimate.total() else { return Vec::new() };
        let now = self.workload;
        let more = 1.0 + SENSITIVITY_STEP;
        let local_retention_hours = now.local_retention_hours.map(|hours| hours * more);
        let changes = [
            ("write", Workload { write: now.write * more, ..now }),
            ("read", Workload { read: now.read * more, ..now }),
            ("peak", Workload { peak: now.peak * more, ..now }),
            ("retention", Workload { retention_hours: now.retention_hours * more, ..now }),
            ("local-retention", Workload { local_retention_hours, ..now }),
        ];

        let effect = |name: &str, is_price, dollars| Sensitivity { name: name.to_owned(), is_price, dollars };
        let inputs = changes.iter().filter_map(|(input, workload)| {
            Some(effect(input, false, estimate.choice.estimate(workload, self.market).total()? - total))
        });
        let prices =
            estimate.charges.iter().filter_map(|it| Some(effect(&it.item, true, it.dollars()? * SENSITIVITY_STEP)));

        let mut all: Vec<_> = inputs.chain(prices).filter(|it| it.dollars > 0.0).collect();
        // Whole cents, so that rounding errors do not decide between equal effects.
        all.sort_by_key(|it| std::cmp::Reverse((it.dollars * 100.0).round() as u64));
        all.truncate(3);
        all
    }

    /// Returns each price of the estimates once.
    pub fn prices(&self) -> Vec<&'a Price> {
        let mut prices = Vec::new();
        for price in self.estimates.iter().flat_map(|estimate| &estimate.charges).filter_map(|charge| charge.price) {
            if !prices.contains(&price) {
                prices.push(price);
            }
        }
        prices
    }
}
